/* Keeps a waiter's place in the queue across a signal. After the signal handler
 * has run, the restarted system call sends a new request, which gets the place
 * of the interrupted one. */

#include <stdlib.h>

#include "fs/core/serialize.h"
#include "fs/lock/limits.h"

#define PLACE_NS 10000000000LL /* how long a place is kept */
/* The number of queue positions that a handover saves. */
#define CARRIED 64

struct place {
    struct list link;
    struct fs_lock lock;
    uint32_t thread;
    uint64_t order;
    int64_t until_ns;
};

static struct place *place_at(struct list *at)
{
    return container_of(at, struct place, link);
}

static void forget(struct fs_locks *s, struct place *p)
{
    list_remove(&p->link);
    s->places_count--;
    free(p);
}

/* Inserts a copy of `place` before `at`. */
static void add(struct fs_locks *s, struct list *at, const struct place *place)
{
    struct place *p = xmalloc(sizeof *p);
    *p = *place;
    list_init(&p->link);
    list_push(at, &p->link);
    s->places_count++;
}

/* Returns the thread's place, or NULL. Frees expired places on the way. */
static struct place *find(struct fs_locks *s, uint32_t thread)
{
    list_each_safe (at, &s->places) {
        struct place *p = place_at(at);
        if (p->until_ns <= s->fs->now_ns) {
            forget(s, p);
        } else if (p->thread == thread) {
            return p;
        }
    }
    return NULL;
}

void fs_lock_keep_place(const struct fs_lock_request *a)
{
    struct fs_locks *s = a->fs->locks;
    if (a->thread == 0) {
        return;
    }
    struct place *old = find(s, a->thread);
    if (old != NULL || s->places_count == FS_LOCK_REQUESTS_POOL) {
        forget(s, old != NULL ? old : place_at(s->places.next));
    }
    add(s, &s->places,
        &(struct place){.lock = a->lock,
                        .thread = a->thread,
                        .order = a->order,
                        .until_ns = a->fs->now_ns + PLACE_NS});
}

uint64_t fs_lock_place_of(const struct fs_lock_request *a)
{
    struct fs_locks *s = a->fs->locks;
    const struct place *p = find(s, a->thread);
    if (p != NULL && fs_lock_same_owner(&p->lock, &a->lock) &&
        p->lock.handle == a->lock.handle &&
        p->lock.exclusive == a->lock.exclusive &&
        p->lock.start == a->lock.start && p->lock.end == a->lock.end) {
        return p->order;
    }
    return ++s->arrivals;
}

/* Saves or restores the newest places, newest first. */
void fs_lock_places_carry(struct fs_carry *c)
{
    struct fs_locks *s = c->fs->locks;
    struct list *at = s->places.prev;
    for (size_t i = 0; i < CARRIED; i++) {
        struct place p = {.thread = 0};
        struct fs_lock_table one = {.count = 0};
        if (!c->loads && at != &s->places) {
            p = *place_at(at);
            at = at->prev;
        }
        if (!c->loads) {
            fs_lock_table_add(&one, &p.lock);
        }
        fs_carry_locks(c, &one);
        CARRY(c, p.thread);
        CARRY(c, p.order);
        CARRY(c, p.until_ns);
        if (c->loads && one.count == 1 && p.thread != 0) {
            p.lock = one.locks[0];
            add(s, s->places.next, &p);
        }
        fs_lock_table_fini(&one);
    }
}

void fs_lock_places_free(struct fs_locks *s)
{
    list_each_safe (at, &s->places) {
        forget(s, place_at(at));
    }
}
