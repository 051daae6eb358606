#include <unistd.h>

#include "lib/net/loop.h"
#include "node/cache_record.h"
#include "tests/support/test.h"

/* Returns the end time that a new process would read. */
static int64_t recorded_ns(const struct data_dir *d, uint64_t *ret_index)
{
    struct cache_record c = {0};
    int64_t until_ns;
    cache_record_read(&c, d, &until_ns, ret_index);
    return until_ns;
}

static struct loop *open_record(struct cache_record *c, struct data_dir *d)
{
    struct loop *l;
    struct fault fault;
    int64_t until_ns;
    uint64_t index;
    (void)snprintf(d->store, sizeof d->store, "%s", test_directory());
    EXPECT_INT(loop_new(&(struct loop_options){0}, &l, &fault), ST_OK);
    cache_record_init(c, l);
    cache_record_read(c, d, &until_ns, &index);
    EXPECT_INT(until_ns, 0);
    return l;
}

static void write_now(struct cache_record *c, int64_t until_ns)
{
    (void)cache_record_write(c, until_ns, 7);
    cache_record_close(c);
}

TEST(cache_record, only_leases_that_still_last_are_found)
{
    struct data_dir d;
    struct cache_record c = {0};
    uint64_t index;
    struct loop *l = open_record(&c, &d);

    const int64_t until_ns = loop_now_ns() + 3000 * INT64_C(1000000000);
    write_now(&c, until_ns);
    EXPECT_INT(recorded_ns(&d, &index), until_ns);
    EXPECT_INT(index, 7);
    EXPECT_INT(truncate(c.path, 20), 0);
    EXPECT_INT(recorded_ns(&d, &index), 0);
    write_now(&c, loop_now_ns());
    EXPECT_INT(recorded_ns(&d, &index), 0);
    write_now(&c, 0);
    EXPECT_INT(recorded_ns(&d, &index), 0);

    c.offset_ns -=
        3000 * INT64_C(1000000000); /* as in a longer, earlier boot */
    write_now(&c, loop_now_ns() + 1000000000);
    EXPECT_INT(recorded_ns(&d, &index), 0);
    loop_free(l);
}

/* Danger: a lease is granted, and the process crashes before it is recorded. */
TEST(cache_record, an_end_counts_only_once_it_is_written)
{
    struct data_dir d;
    struct cache_record c = {0};
    uint64_t index;
    struct loop *l = open_record(&c, &d);
    const int64_t until_ns = loop_now_ns() + 3000 * INT64_C(1000000000);
    EXPECT_INT(cache_record_write(&c, until_ns, 7), 0);
    EXPECT_INT(cache_record_write(&c, until_ns + 1, 8), 0);
    cache_record_close(&c);
    EXPECT_INT(recorded_ns(&d, &index), until_ns + 1);
    EXPECT_INT(index, 8);
    loop_free(l);
}
