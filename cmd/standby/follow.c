#include "cmd/standby/follow.h"

#include "cmd/standby/batch.h"
#include "cmd/standby/hard_links.h"
#include "cmd/standby/standby_checks.h"

#define TICK_MS 1000
/* If the destination is slower than the source, the watch is reopened when this
 * many bytes of events are waiting. */
#define BACKLOG_BYTES_MAX ((size_t)256 << 20)

/* The events of one revision. */
struct revision {
    const Etcdserverpb__WatchResponse *response;
    size_t first, end;
    int64_t number;
};

static bool is_deletion(const struct revision *r, size_t i)
{
    return r->response->events[i]->type != MVCCPB__EVENT__EVENT_TYPE__PUT;
}

static bool item_of(const struct revision *r, size_t i, struct kv_item *ret)
{
    const Etcdserverpb__WatchResponse *w = r->response;
    return site_item(SITE_SOURCE, w->events[i]->kv,
                     i < w->n_extras ? w->extras[i] : NULL, ret);
}

static void commit_waiting(void)
{
    if (!batch_is_empty()) {
        batch_commit(true);
    }
}

static void add_events(const struct revision *r)
{
    struct kv_item item;
    batch_next_revision();
    for (size_t i = r->first; i < r->end; i++) {
        if (!item_of(r, i, &item)) {
            continue;
        }
        hard_links_note(&item, is_deletion(r, i));
        if (is_deletion(r, i)) {
            batch_delete(item.key);
            continue;
        }
        standby_witness(&item);
        if (!hard_links_has_several(&item)) {
            batch_put(&item, NULL);
        }
    }
}

/* A standby gets consecutive revisions in one transaction, so that it keeps up
 * over a slow link. Returns false if the source cannot be read. */
static bool copy_revision(const struct revision *r)
{
    struct kv_item item;
    size_t size = 0;
    bool has_links = false;
    for (size_t i = r->first; i < r->end; i++) {
        if (item_of(r, i, &item)) {
            size += item.key.size + item.value.size + item.attrs.size;
            has_links |= !is_deletion(r, i) && hard_links_has_several(&item);
        }
    }
    if (has_links || !standby_is_on() ||
        !batch_has_room(r->end - r->first, size)) {
        commit_waiting();
    }
    if (has_links && !hard_links_load(r->number)) {
        return false;
    }
    standby_start(r->number);
    add_events(r);
    if (has_links) {
        batch_commit(false);
    }
    for (size_t i = r->first; has_links && i < r->end; i++) {
        if (item_of(r, i, &item)) {
            hard_links_copy(&item);
        }
    }
    standby_reach(r->number);
    if (has_links) {
        batch_commit(true);
    }
    return true;
}

/* Advances *next past the response's revisions. Returns false if the watch
 * cannot continue. */
static bool copy_response(const Etcdserverpb__WatchResponse *w, int64_t *next)
{
    if (w->canceled && w->compact_revision != 0 && standby_is_on()) {
        commit_waiting();
        standby_set_must_compare(true);
        return false;
    }
    if (w->canceled) {
        commit_waiting();
        ctl_fail(CTL_ERROR, w->compact_revision != 0
                                ? "etcdserver: mvcc: required revision has "
                                  "been compacted"
                                : "the watch was canceled");
    }
    for (struct revision r = {.response = w}; r.end < w->n_events;) {
        r.first = r.end;
        r.number = w->events[r.first]->kv->mod_revision;
        while (r.end < w->n_events &&
               w->events[r.end]->kv->mod_revision == r.number) {
            r.end++;
        }
        if (!copy_revision(&r)) {
            return false;
        }
        *next = r.number + 1;
    }
    if (w->n_events == 0 && !w->created && w->header->revision >= *next) {
        /* A progress notification: nothing changed up to its revision. */
        *next = w->header->revision + 1;
        standby_reach(w->header->revision);
    }
    return true;
}

int64_t follow_changes(struct stream *s, int64_t from)
{
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    int64_t tick_ns = 0;
    bool continues = true;
    site_range(SITE_SOURCE, &create.key, &create.range_end);
    create.start_revision = from;
    create.progress_notify = true;
    create.extended = sites.has_records;
    s->backlog_bytes_max = BACKLOG_BYTES_MAX;
    stream_watch(s, &create);
    /* The stream cannot outlive its connection, so all of its events come from
     * the source that is verified here. */
    standby_verify_source();
    while (continues && !session_interrupted && !standby_must_compare() &&
           (s->open || !list_is_empty(&s->messages))) {
        if (standby_is_on() && s->open && loop_now_ns() >= tick_ns) {
            commit_waiting();
            standby_tick();
            stream_watch(s, NULL);
            tick_ns = loop_now_ns() + TICK_MS * INT64_C(1000000);
        } else if (!list_is_empty(&s->messages)) {
            Etcdserverpb__WatchResponse *w =
                stream_next(s, &etcdserverpb__watch_response__descriptor, NULL);
            continues = w != NULL && copy_response(w, &from);
            site_free(w);
        } else if (!batch_is_empty()) {
            batch_commit(true);
        } else {
            session_wait_for_streams(NULL, TICK_MS);
        }
    }
    if (!s->open && !stream_is_lost(s) && !session_interrupted) {
        commit_waiting();
        ctl_fail(CTL_ERROR, "%s", s->why);
    }
    stream_end(s);
    commit_waiting();
    return from;
}
