/* DIR/store/cache-lease records the time until which the kernel may serve reads
 * from its caches for this member's mounts. After a crash, the next process
 * must delay writes until that time. The file is never synced, because those
 * caches do not survive a reboot. */
#ifndef NODE_CACHE_RECORD_H
#define NODE_CACHE_RECORD_H

#include "node/data_dir.h"
#include "node/lane.h"

struct cache_record_value {
    int64_t until_ns;
    uint64_t index;
};

struct cache_record {
    char path[DATA_DIR_PATH_MAX + 16];
    int64_t offset_ns; /* CLOCK_MONOTONIC offset of the time namespace */
    struct lane lane;
    struct cache_record_value wanted;
    /* The file is known to hold a cache lease end time that is at least this
     * late. */
    int64_t written_ns;

    /* The worker thread owns the fields below while the job runs. */
    struct lane_job job;
    struct cache_record_value writing;
    int fd; /* valid if is_open */
    bool is_open, has_failed;
};

void cache_record_init(struct cache_record *c, struct loop *loop);
/* Reads what the previous process recorded: the time at which its cache leases
 * end, and its applied log index. These become replica_options.cached_until_ns
 * and cached_index. */
void cache_record_read(struct cache_record *c, const struct data_dir *d,
                       int64_t *ret_until_ns, uint64_t *ret_index);
/* Records the end time of the cache leases, asynchronously. This is the
 * callback for replica_options.record_caches. */
int64_t cache_record_write(struct cache_record *c, int64_t until_ns,
                           uint64_t index);
/* Waits until the end time from the last cache_record_write() is in the
 * file. */
void cache_record_close(struct cache_record *c);

#endif
