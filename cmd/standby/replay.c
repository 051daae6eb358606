#include "cmd/standby/replay.h"

#include <stdlib.h>

#include "cmd/common/progress.h"

#define POLL_MS 20

bool site_replay(enum site site, int64_t after,
                 bool (*take)(const Etcdserverpb__WatchResponse *r, void *arg),
                 void *arg)
{
    const char *name = site == SITE_SOURCE ? "source" : "standby";
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    struct stream s;
    bool is_done = false;
    site_range(site, &create.key, &create.range_end);
    create.start_revision = after + 1;
    create.no_values = create.extended = true;
    session_select_cluster(site);
    if (stream_try(&s, SESSION_WATCH, true)) {
        stream_watch(&s, &create);
    }
    while (!is_done && s.open && !session_interrupted) {
        if (list_is_empty(&s.messages)) {
            stream_watch(&s, NULL);
            session_wait_for_streams(NULL, POLL_MS);
            continue;
        }
        session_select_cluster(site);
        Etcdserverpb__WatchResponse *r =
            stream_next(&s, &etcdserverpb__watch_response__descriptor, NULL);
        if (r != NULL && r->canceled && r->compact_revision == 0) {
            ctl_fail(CTL_ERROR, "cannot watch the %s: %s", name,
                     r->cancel_reason);
        }
        is_done = r != NULL && take(r, arg);
        site_free(r);
    }
    if (session_interrupted) {
        progress_end();
        exit(0);
    }
    if (!is_done && !stream_is_lost(&s)) {
        ctl_fail(CTL_ERROR, "cannot watch the %s: %s", name, s.why);
    }
    stream_end(&s);
    session_select_cluster(SITE_SOURCE);
    return is_done;
}
