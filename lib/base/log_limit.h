/* Limits log lines about an event that keeps recurring, such as a refused
 * connection that its sender retries for ever. */
#ifndef LIB_BASE_LOG_LIMIT_H
#define LIB_BASE_LOG_LIMIT_H

#include <stdint.h>

/* Remembers the most recent events. Initialize it with zeros. */
struct log_limit {
    struct log_limit_event {
        uint64_t key, logged;
        int64_t seen_ns, next_ns;
    } events[128];
};

/* As a `burst`: one line per hour, from the first on. */
#define LOG_LIMIT_HOURLY 0u

/* Returns whether to log this occurrence of the event `key`. The first `burst`
 * are logged. Then the pause between lines doubles, from 10 s to about 10 min.
 * An event that has not occurred for a minute counts as new. */
bool log_limit_allows(struct log_limit *l, uint64_t key, unsigned burst,
                      int64_t now_ns);

#endif
