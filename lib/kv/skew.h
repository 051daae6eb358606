/* How the timestamps of one object follow each other when clocks differ. */
#ifndef LIB_KV_SKEW_H
#define LIB_KV_SKEW_H

#include <stdint.h>

/* The times of files and directories do not go back between clocks that differ
 * by at most this much. A time that is further ahead is taken to be wrong. */
#define KV_FILE_SKEW_NS INT64_C(600000000000)
/* The same limit for commit times, which come from the cluster's clock. */
#define KV_COMMIT_SKEW_NS INT64_C(1000000000)

/* Whether `time_ns` is more than `skew_ns` after `now_ns`. */
static inline bool kv_time_is_ahead(int64_t time_ns, int64_t now_ns,
                                    uint64_t skew_ns)
{
    return time_ns > now_ns && (uint64_t)time_ns - (uint64_t)now_ns > skew_ns;
}

/* Returns the timestamp that follows `previous_ns`: `now_ns`, unless a clock
 * that is at most `skew_ns` ahead has already reached it. */
static inline int64_t kv_time_after(int64_t previous_ns, int64_t now_ns,
                                    uint64_t skew_ns)
{
    if (now_ns > previous_ns ||
        kv_time_is_ahead(previous_ns, now_ns, skew_ns)) {
        return now_ns;
    }
    return previous_ns + (previous_ns < INT64_MAX);
}

#endif
