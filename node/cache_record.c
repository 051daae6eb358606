#include "node/cache_record.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/log.h"
#include "lib/base/must.h"
#include "lib/base/time_units.h"
#include "lib/net/loop.h"

/* The file holds the end time of the cache leases, the time of writing, the
 * applied index and a CRC-32C. */
#define RECORD_SIZE 28
/* An upper bound on a cache lease's duration, whatever the flags are. */
#define LEASE_MAX_NS (3600 * SECOND_NS)

/* Returns the offset of CLOCK_MONOTONIC in this process's time namespace. The
 * file stores times without the offset, because the next process may run in
 * another namespace. */
static int64_t monotonic_offset_ns(void)
{
    char text[128] = "";
    const int fd = open("/proc/self/timens_offsets", O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return 0;
    }
    const ssize_t size = read(fd, text, sizeof text - 1);
    (void)close(fd);
    /* The text has the form "monotonic SECONDS NANOSECONDS". */
    char *at = size > 0 ? strchr(text, ' ') : NULL;
    if (at == NULL) {
        return 0;
    }
    const int64_t seconds = strtoll(at, &at, 10);
    return seconds * SECOND_NS + strtoll(at, NULL, 10);
}

void cache_record_init(struct cache_record *c, struct loop *loop)
{
    lane_init(&c->lane, loop, "keelfs-record");
}

void cache_record_read(struct cache_record *c, const struct data_dir *d,
                       int64_t *ret_until_ns, uint64_t *ret_index)
{
    uint8_t record[RECORD_SIZE];
    (void)snprintf(c->path, sizeof c->path, "%s/cache-lease", d->store);
    c->offset_ns = monotonic_offset_ns();
    *ret_until_ns = 0;
    *ret_index = 0;
    const int fd = open(c->path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    const ssize_t size = read(fd, record, sizeof record);
    (void)close(fd);
    if (size != sizeof record ||
        get_u32(record + 24) != crc32c(0, (struct bytes){record, 24})) {
        /* Ignore a torn record. Only a crash of the machine causes one, and
         * that also empties the kernel's caches. */
        return;
    }
    const uint64_t until = get_u64(record), written = get_u64(record + 8);
    const uint64_t now = (uint64_t)(loop_now_ns() - c->offset_ns);
    /* Ignore a record with a future timestamp: it was written before a reboot,
     * which restarts the monotonic clock. */
    if (written <= now && now < until && until - written <= LEASE_MAX_NS) {
        *ret_until_ns = (int64_t)until + c->offset_ns;
        *ret_index = get_u64(record + 16);
        log_info(
            "writes are delayed for %llu ms after this restart, until the file "
            "data that the kernel cached before the restart has expired",
            (unsigned long long)(until - now) / 1000000 + 1);
    }
}

static void write_file(struct lane_job *job)
{
    struct cache_record *c = container_of(job, struct cache_record, job);
    const int64_t until_ns = c->writing.until_ns;
    uint8_t record[RECORD_SIZE];
    put_u64(record, until_ns != 0 ? (uint64_t)(until_ns - c->offset_ns) : 0);
    put_u64(record + 8, (uint64_t)(loop_now_ns() - c->offset_ns));
    put_u64(record + 16, c->writing.index);
    put_u32(record + 24, crc32c(0, (struct bytes){record, 24}));
    if (!c->is_open) {
        c->fd = open(c->path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
        c->is_open = c->fd >= 0;
    }
    if (c->is_open &&
        pwrite(c->fd, record, sizeof record, 0) == sizeof record) {
        c->has_failed = false;
        return;
    }
    if (!c->has_failed) {
        c->has_failed = true;
        log_warn("cannot write '%s': %s; until this file can be written, "
                 "keelfs turns off the kernel's cache of file names, which "
                 "makes mounts slower",
                 c->path, strerror(errno));
    }
}

static bool is_outdated(const struct cache_record *c)
{
    return c->wanted.until_ns != c->writing.until_ns ||
           c->wanted.index != c->writing.index;
}

static void was_written(struct lane_job *job);

static void start(struct cache_record *c)
{
    struct fault fault;
    c->writing = c->wanted;
    c->job = (struct lane_job){.run = write_file, .done = was_written};
    if (c->writing.until_ns < c->written_ns) {
        c->written_ns = c->writing.until_ns;
    }
    if (lane_run(&c->lane, &c->job, &fault) != ST_OK) {
        /* Caching stays off until the worker thread can be started. */
        c->has_failed = true;
    }
}

static void was_written(struct lane_job *job)
{
    struct cache_record *c = container_of(job, struct cache_record, job);
    if (!c->has_failed) {
        c->written_ns = c->writing.until_ns;
    }
    if (is_outdated(c)) {
        start(c);
    }
}

int64_t cache_record_write(struct cache_record *c, int64_t until_ns,
                           uint64_t index)
{
    c->wanted = (struct cache_record_value){until_ns, index};
    if (c->lane.running == NULL && is_outdated(c)) {
        start(c);
    }
    return c->written_ns < until_ns ? c->written_ns : until_ns;
}

void cache_record_close(struct cache_record *c)
{
    lane_fini(&c->lane);
    if (is_outdated(c)) {
        c->writing = c->wanted;
        write_file(&c->job);
    }
    if (c->is_open) {
        (void)close(c->fd);
        c->is_open = false;
    }
}
