#include "fs/ops/pause.h"

#include <stdlib.h>

#define DELAY_MS_MAX 64

struct pause {
    struct fs_call *call;
    fs_step *next;
    int64_t left_ns; /* of the call's timeout */
    struct fs_timer timer;
};

static void pause_free(void *kept)
{
    struct pause *p = kept;
    fs_timer_stop(p->call->fs, &p->timer);
    free(p);
}

static void on_time(struct fs *fs, struct fs_timer *timer)
{
    const struct pause *p = container_of(timer, struct pause, timer);
    struct fs_call *c = p->call;
    if (c->request.canceled != ST_OK) {
        fs_reply_status(c, c->request.canceled);
    } else {
        fs_request_start(&c->request, fs->now_ns + p->left_ns);
        /* Meanwhile, another call may have selected another hard link. */
        fs_call_use_name(c, c->name_id);
        p->next(c);
    }
}

void fs_call_pause_for(struct fs_call *c, int64_t delay_ms, fs_step *next)
{
    struct fs *fs = c->fs;
    if (c->pauses.count++ == 0) {
        c->pauses.began_ns = fs->now_ns;
        c->pauses.uses = fs->uses;
    }
    struct pause *p = xmalloc(sizeof *p);
    *p = (struct pause){.call = c,
                        .next = next,
                        .left_ns = c->request.deadline_ns - fs->now_ns,
                        .timer = {.fire = on_time}};
    fs_request_stop(&c->request);
    fs_call_keep(c, p, pause_free);
    delay_ms = delay_ms < DELAY_MS_MAX ? delay_ms : DELAY_MS_MAX;
    fs_timer_set(fs, &p->timer,
                 fs->now_ns + (delay_ms > 1 ? delay_ms : 1) * 1000000);
}

void fs_call_pause(struct fs_call *c, fs_step *next)
{
    fs_call_pause_for(c, fs_call_paused_ms(c) + 1, next);
}
