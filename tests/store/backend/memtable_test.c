/* The memtable by itself, with keys inserted in any order. */

#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "store/backend/memtable.h"
#include "tests/support/test.h"

#define RUNS 3
#define KEYS 3000u /* the number of possible keys */

static struct bytes key_of(char *to, size_t size, unsigned number)
{
    const int written = snprintf(to, size, "%08u", number);
    return (struct bytes){(const uint8_t *)to, (size_t)written};
}

/* Returns a random key, or the next key of one of several ascending runs. A
 * rename produces two such runs. */
static unsigned next_key(struct prng *chance, unsigned *runs)
{
    unsigned *at = &runs[prng_below(chance, RUNS)];
    if (prng_chance(chance, 1, 10)) {
        *at = (unsigned)prng_below(chance, KEYS);
    }
    *at = (*at + 1 + (unsigned)prng_below(chance, 2)) % KEYS;
    return *at;
}

/* Danger: a lookup misses an existing key, or a range skips it. */
TEST(memtable, finds_all_keys_in_order_however_they_came)
{
    int64_t newest[KEYS] = {0};
    unsigned runs[RUNS] = {0};
    struct prng chance;
    char text[16];
    prng_init(&chance, test_seed());
    struct memtable *m = memtable_new();
    for (int64_t revision = 1; revision <= 4000; revision++) {
        const unsigned number = next_key(&chance, runs);
        memtable_add(m, key_of(text, sizeof text, number),
                     &(struct version){.mod_revision = revision});
        newest[number] = revision;
    }
    size_t count = 0;
    const struct mem_key *at = memtable_from(m, BYTES_NONE);
    for (unsigned i = 0; i < KEYS; i++) {
        const struct bytes key = key_of(text, sizeof text, i);
        const struct mem_key *found = memtable_find(m, key);
        EXPECT(memtable_from(m, key) == at);
        EXPECT((found != NULL) == (newest[i] != 0));
        if (found != NULL) {
            EXPECT(found == at);
            EXPECT_BYTES(found->key, key);
            EXPECT_INT(found->newest->v.mod_revision, newest[i]);
            at = mem_key_next(at);
            count++;
        }
    }
    EXPECT(at == NULL);
    EXPECT_INT(memtable_keys(m), count);
    memtable_free(m);
}

/* Danger: a watcher misses the first changes of a revision, or gets older ones.
 */
TEST(memtable, finds_the_first_change_of_each_revision)
{
    size_t first[200];
    struct prng chance;
    char text[16];
    prng_init(&chance, test_seed());
    struct memtable *m = memtable_new();
    for (size_t revision = 1; revision < count_of(first); revision++) {
        first[revision] = memtable_changes_count(m);
        for (unsigned i = (unsigned)prng_below(&chance, 5); i > 0; i--) {
            memtable_add(m, key_of(text, sizeof text, i),
                         &(struct version){.mod_revision = (int64_t)revision});
        }
        for (size_t from = 1; from <= revision; from++) {
            EXPECT_INT(memtable_changes_from(m, (int64_t)from), first[from]);
        }
        EXPECT_INT(memtable_changes_from(m, (int64_t)revision + 1),
                   memtable_changes_count(m));
    }
    memtable_free(m);
}
