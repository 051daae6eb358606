/* Tells a long-running command when to read its keys again: after they have
 * changed, after a reconnection, because the cluster may have been restored
 * meanwhile, and after a failure. */
#ifndef CMD_DISCOVERY_KEY_FOLLOWER_H
#define CMD_DISCOVERY_KEY_FOLLOWER_H

#include "cmd/service/service.h"
#include "lib/base/backoff.h"

struct follower {
    struct service service;
    /* When the first and the last change since the last read arrived. The first
     * is NEVER_NS if there was none. */
    int64_t first_ns, last_ns;
    int64_t retry_ns;      /* no request is made before this time */
    struct fault reported; /* the last failure, until a success */
    /* Before the first read, a caller may replace `on_events` with a function
     * that makes a read due only for some events. */
    struct kv_watch watch;

    /* The fields below are private to key_follower.c. */
    bool is_watching;
    bool has_gap; /* the watch may follow a history that no longer exists */
    struct backoff backoff;
};

/* Connects to the cluster. The keys are borrowed. The first read is due.
 * `ttl_s` is that of the caller's lease, or 0. A member that hangs is left well
 * within that time. */
void follower_open(struct follower *f, const struct args *a,
                   struct kv_keys keys, int64_t ttl_s);
/* Makes a read due. */
void follower_touch(struct follower *f);
/* Reads the keys at one revision, and watches for later changes. */
enum status follower_read(struct follower *f, struct arena *arena,
                          struct response *ret, struct fault *reterr) MUST_USE;
/* Prints the failure unless it is a repetition, makes a read due, and delays it
 * by at most `delay_max_ns`. */
void follower_fail(struct follower *f, const struct fault *why,
                   int64_t delay_max_ns);
/* Ends a series of failures. Returns true if there was one. */
bool follower_recover(struct follower *f);

#endif
