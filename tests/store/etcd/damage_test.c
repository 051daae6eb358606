/* Corrupt etcd files, which neither etcd nor keelfs would write. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "store/etcd/entry.h"
#include "store/etcd/log.h"
#include "store/etcd/names.h"
#include "tests/support/test.h"

static void make_file(const char *in, const char *name, off_t size)
{
    char path[600];
    (void)snprintf(path, sizeof path, "%s/%s", in, name);
    const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    EXPECT(fd >= 0 && ftruncate(fd, size) == 0 && close(fd) == 0);
}

static void make_directory(const char *in, const char *name)
{
    char path[600];
    (void)snprintf(path, sizeof path, "%s/%s", in, name);
    EXPECT_INT(mkdir(path, 0700), 0);
}

/* The entry's effect is unknown, so it must not be skipped. */
TEST(log, an_entry_that_cannot_be_read_is_refused)
{
    static const uint8_t cut[] = {0x22, 0x09, 0x0a}; /* a truncated put */
    const struct etcd_entry e = {
        .index = 1, .term = 1, .data = {cut, sizeof cut}};
    struct store_options options;
    struct store *s;
    struct fault fault;
    store_options_default(&options);
    options.map_size = UINT64_C(16) << 20;
    EXPECT_INT(store_open(test_directory(), &options, &s, &fault), ST_OK);
    EXPECT_INT(etcd_entry_apply(&e, s, false, &fault), ST_CORRUPT);
    store_close(s);
}

/* Lease deadlines are computed from that clock, and would overflow. */
TEST(metadata, a_clock_near_its_end_is_damage)
{
    struct metadata_header head = {.lease_clock_ms = 5};
    struct buf row = {0};
    metadata_header_write(&row, &head);
    EXPECT(metadata_header_read(buf_bytes(&row), &head));
    head.lease_clock_ms = INT64_MAX - 5;
    buf_clear(&row);
    metadata_header_write(&row, &head);
    EXPECT(!metadata_header_read(buf_bytes(&row), &head));
    buf_fini(&row);
}

/* The size must not be reported as a system call's error. */
TEST(log, a_snapshot_that_is_too_large_is_refused)
{
    const char *member = test_directory();
    struct etcd_log *log = NULL;
    struct fault fault;
    make_directory(member, "wal");
    make_directory(member, "snap");
    make_file(member, "wal/0000000000000000-0000000000000000.wal", 0);
    make_file(member, "snap/0000000000000001-0000000000000001.snap",
              ((off_t)1 << 30) + 1);
    errno = 0;
    EXPECT_INT(etcd_log_open(member, 0, &log, &fault), ST_CORRUPT);
}
