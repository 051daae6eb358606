/* Look-ups on behalf of calls that write.
 *
 * Without a quorum a writing call is to fail at once, but a look-up waits for
 * its confirmation.  The kernel looks up a name before it changes it, and does
 * not say what for.  The thread
 * that waits in the look-up says: /proc shows its system call.  Where that
 * cannot be seen the look-up waits as any other.
 *
 *   parked -> store takes no writes, and the thread is in a writing call: EROFS
 *          -> else looked at again: soon, as it may not be asleep yet; then at
 *             leisure, as a leader may be lost meanwhile
 *
 * When the look-up of a name that the kernel has cached fails, the kernel drops
 * the name and asks again. A timeout is noted for that second request, so that
 * the system call waits only once. Without a leader most cached names are kept
 * instead (fs/core/quorum.c).
 */

#include <stdlib.h>

#include "fs/core/quorum.h"
#include "fs/core/target.h"
#include "fs/ops/handlers.h"
#include "lib/base/must.h"

#define SOON_NS    2000000
#define SOON_TIMES 5
#define LATER_NS   100000000

/* c->kept of the look-up. */
struct intent {
    struct fs_call *call;
    struct fs_timer timer;
    uint32_t looks;
    bool cached; /* the kernel probably has the name */
};

static bool has_no_leader(struct fs *fs)
{
    return !fs_is_writable(fs) && !fs_status(fs).writable;
}

static bool is_cached(struct fs *fs, const struct fs_target *t)
{
    const struct fs_node *n = fs_target_file(fs, t);
    if (n == NULL && t->kind != FS_TARGET_VALUE) {
        n = fs_node_find(fs, true, buf_bytes(&t->below));
    }
    return n != NULL && n->lookups > 0;
}

static void on_look(struct fs *fs, struct fs_timer *timer)
{
    struct intent *i = container_of(timer, struct intent, timer);
    const uint32_t thread = i->call->who.thread;
    if (has_no_leader(fs) && !fs_is_stale(fs)) {
        if (thread != 0 && fs->system.is_writing(thread)) {
            fs_call_refuse(i->call);
            return;
        }
    }
    i->looks++;
    fs_timer_set(fs, timer,
                 fs->now_ns + (i->looks < SOON_TIMES ? SOON_NS : LATER_NS));
}

static void intent_free(void *kept)
{
    struct intent *i = kept;
    const struct fs_call *c = i->call;
    if (i->cached && (c->request.canceled == ST_TIMEOUT ||
                      fs_call_status(c) == ST_TIMEOUT)) {
        struct fs_last_lookup *last = fs_last_lookup_of(c->fs, c->who.thread);
        last->timed_out = hash_bytes(buf_bytes(&c->target.key), 0);
        last->at_ns = c->fs->now_ns;
    }
    fs_timer_stop(c->fs, &i->timer);
    free(i);
}

void fs_intent_begin(struct fs_call *c)
{
    struct intent *i = xmalloc(sizeof *i);
    *i = (struct intent){.call = c,
                         .timer = {.fire = on_look},
                         .cached = is_cached(c->fs, &c->target)};
    fs_call_keep(c, i, intent_free);
    if (!i->cached) {
        fs_call_locks(c, c->target.parent); /* shared, in the kernel */
    }
    fs_timer_set(c->fs, &i->timer,
                 c->fs->now_ns + (has_no_leader(c->fs) ? 0 : LATER_NS));
}
