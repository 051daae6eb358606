/* The keys of a contended lock or election in order of creation, so that a
 * handover reads none of the waiters. A member's calls for one name share a
 * queue, which is loaded once and then follows a watch. It therefore includes
 * the keys of other members' calls and of client-side mutexes.
 *
 * A queue is the exact state at some revision. Keys that it has not seen yet
 * are younger than all that it has, so lag can delay a handover, but cannot
 * change the order. It checks no permissions: callers do that with
 * contenders_probe(). Without a queue, callers read the keys. */
#ifndef API_SERVICES_CONTENDERS_H
#define API_SERVICES_CONTENDERS_H

#include "api/internal.h"

/* One call's reference to a queue. A zeroed struct has none. */
struct contender {
    struct contenders *queue;
    struct list link;
    /* The caller sets these before contenders_wait(). */
    struct bytes key;
    int64_t create_revision;
    void (*wake)(struct contender *who);
};

/* Joins the queue of `keys`. If there is none and `count`, the number of keys
 * that the caller has just read, justifies one, starts to load it. Returns
 * whether the queue can be used now. */
bool contenders_join(struct contender *who, struct api *a, struct kv_keys keys,
                     int64_t count);
void contenders_leave(struct contender *who);

enum contender_place {
    CONTENDER_UNKNOWN,
    CONTENDER_FIRST,
    /* wake() is called when the preceding key is gone or the queue has ended.
     */
    CONTENDER_WAITING
};
enum contender_place contenders_wait(struct contender *who);

/* Appends the oldest key to `key`, and returns its create revision, or 0 if it
 * is unknown. The key may have been deleted since. */
int64_t contenders_oldest(const struct contender *who, struct buf *key);

/* A read that needs permission for all of `keys`, but visits only one. */
static inline struct kv_range_spec contenders_probe(struct kv_keys keys)
{
    return (struct kv_range_spec){
        .keys = keys, .limit = 1, .keys_only = true, .slice_keys = 1};
}

#endif
