/* Look-ups on behalf of calls that write.
 *
 * Without a quorum a writing call is to fail at once, and nothing may be called
 * missing unless that is confirmed, for which a look-up waits.  But the kernel
 * looks up a name before it creates it, and does not say what for.  The thread
 * that waits in the look-up says: /proc shows its system call.  Where that
 * cannot be seen the look-up waits as any other.
 *
 *   parked -> store takes no writes, and the thread is in a writing call: EROFS
 *          -> else looked at again: soon, as it may not be asleep yet; then at
 *             leisure, as a leader may be lost meanwhile
 */

#include <stdlib.h>

#include "fs/core/call.h"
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
};

static void on_look(struct fs *fs, struct fs_timer *timer)
{
    struct intent *i = container_of(timer, struct intent, timer);
    const uint32_t thread = i->call->who.thread;
    if (thread != 0 && !fs_is_writable(fs) && fs->system.is_writing(thread)) {
        fs_call_refuse(i->call);
        return;
    }
    i->looks++;
    fs_timer_set(fs, timer,
                 fs->now_ns + (i->looks < SOON_TIMES ? SOON_NS : LATER_NS));
}

static void intent_free(void *kept)
{
    struct intent *i = kept;
    fs_timer_stop(i->call->fs, &i->timer);
    free(i);
}

void fs_intent_begin(struct fs_call *c)
{
    struct intent *i = xmalloc(sizeof *i);
    *i = (struct intent){.call = c, .timer = {.fire = on_look}};
    fs_call_keep(c, i, intent_free);
    fs_call_locks(c, c->target.parent); /* shared, in the kernel */
    fs_timer_set(c->fs, &i->timer,
                 c->fs->now_ns + (fs_is_writable(c->fs) ? LATER_NS : 0));
}
