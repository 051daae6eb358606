#include "fs/lock/pauser.h"

#include <poll.h>
#include <stdlib.h>

#include "fs/proc/pause.h"
#include "lib/base/must.h"

struct fs_pauser {
    struct offload job;
    struct fs_paused paused;
    struct fs_victims victims; /* of the task */
    bool is_settled;
};

static struct fs_pauser *idle_pauser(struct fs *fs)
{
    if (fs->locks->pauser == NULL) {
        fs->locks->pauser = xcalloc(1, sizeof *fs->locks->pauser);
        fs->locks->pauser->paused.owner = fs->device;
    }
    must(!offload_is_busy(&fs->locks->pauser->job));
    return fs->locks->pauser;
}

bool fs_pauser_is_busy(struct fs *fs)
{
    struct fs_pauser *p = fs->locks->pauser;
    if (p == NULL || offload_is_busy(&p->job)) {
        return p != NULL;
    }
    for (size_t i = 0; i < p->victims.named_count; i++) {
        struct fs_holder_event *e = &p->victims.named[i];
        if (fs_paused_has(&p->paused, e->process)) {
            e->fate = p->paused.has_used_signals ? FS_HOLDER_STOPPED
                                                 : FS_HOLDER_FROZEN;
            fs_loss_log_holder(fs, e);
        }
    }
    fs_victims_fini(&p->victims);
    return false;
}

void fs_pauser_wait(struct fs *fs)
{
    while (fs_pauser_is_busy(fs)) {
        (void)poll(NULL, 0, 1);
    }
}

bool fs_pauser_has_any(struct fs *fs)
{
    return fs->locks->pauser != NULL &&
           fs_paused_has_any(&idle_pauser(fs)->paused);
}

bool fs_pauser_is_settled(struct fs *fs)
{
    return fs_pauser_has_any(fs) && idle_pauser(fs)->is_settled;
}

/* --- the tasks --- */

static struct fs_pauser *pauser_of(struct offload *job)
{
    return container_of(job, struct fs_pauser, job);
}

static void pause_victims(struct offload *job)
{
    struct fs_pauser *p = pauser_of(job);
    struct fs_victims *v = &p->victims;
    size_t new_count = 0; /* a holder is logged once */
    for (size_t i = 0; i < v->named_count; i++) {
        if (!fs_paused_has(&p->paused, v->named[i].process)) {
            v->named[new_count++] = v->named[i];
        }
    }
    v->named_count = new_count;
    p->is_settled = !fs_paused_add(&p->paused, v->processes, v->count);
}

static void adopt_victims(struct offload *job)
{
    struct fs_pauser *p = pauser_of(job);
    p->victims.named_count = 0; /* the earlier process has logged them */
    fs_paused_adopt(&p->paused, p->victims.processes, p->victims.count);
}

static void check(struct offload *job)
{
    pauser_of(job)->is_settled = fs_paused_is_intact(&pauser_of(job)->paused);
}

static void resume(struct offload *job)
{
    fs_paused_resume(&pauser_of(job)->paused);
}

static void start(struct fs *fs, void (*task)(struct offload *job),
                  struct fs_victims *victims)
{
    must(!fs_pauser_is_busy(fs));
    struct fs_pauser *p = idle_pauser(fs);
    if (victims != NULL) {
        p->victims = *victims;
        *victims = (struct fs_victims){0};
    }
    p->is_settled = false;
    offload_start(&p->job, task);
}

void fs_pauser_pause(struct fs *fs, struct fs_victims *victims)
{
    start(fs, pause_victims, victims);
}

void fs_pauser_adopt(struct fs *fs, struct fs_victims *victims)
{
    start(fs, adopt_victims, victims);
}

void fs_pauser_check(struct fs *fs)
{
    start(fs, check, NULL);
}

void fs_pauser_resume(struct fs *fs)
{
    start(fs, resume, NULL);
}

void fs_pauser_abandon(struct fs *fs)
{
    fs_pauser_wait(fs);
    if (fs->locks->pauser != NULL) {
        fs_paused_abandon(&fs->locks->pauser->paused);
        free(fs->locks->pauser);
        fs->locks->pauser = NULL;
    }
}
