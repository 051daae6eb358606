/* DIR/store/cache-lease records until when the kernel may serve reads from the
 * caches of this member's mounts. The next process needs that after a crash.
 * The file is never synced, because those caches do not survive a reboot. */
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
    int64_t offset_ns; /* of this time namespace's monotonic clock */
    struct lane lane;
    struct cache_record_value wanted;
    int64_t written_ns; /* the end time in the file is at least this */

    /* The lane's thread owns these while the job runs. */
    struct lane_job job;
    struct cache_record_value writing;
    int fd; /* if is_open */
    bool is_open, has_failed;
};

void cache_record_init(struct cache_record *c, struct loop *loop);
/* Reads the values for replica_options.cached_until_ns and cached_index. */
void cache_record_read(struct cache_record *c, const struct data_dir *d,
                       int64_t *ret_until_ns, uint64_t *ret_index);
/* Implements replica_options.record_caches. */
int64_t cache_record_write(struct cache_record *c, int64_t until_ns,
                           uint64_t index);
/* Waits until the last value is written. */
void cache_record_close(struct cache_record *c);

#endif
