#include "cmd/ctl/past_events.h"

#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/rpc.h"
#include "lib/base/array.h"
#include "lib/base/time_units.h"
#include "lib/kv/author.h"
#include "lib/net/loop.h"

/* etcd sends a batch of past events every 100 ms. Before 3.4.25, it answers a
 * progress request even if batches are still to come. */
#define ETCD_BATCH_REVISIONS 1000
#define ETCD_FIRST_BATCH_MS  250 /* an empty history takes this long */
#define ETCD_NEXT_BATCH_MS   2000

int64_t history_since(void)
{
    const char *why;
    const Etcdserverpb__StatusResponse *s = RPC_TRY(&why, status, 0);
    return s != NULL ? s->historysince : 0;
}

bool history_is_from_keelfs(void)
{
    static int64_t since = -1;
    if (since < 0) {
        since = history_since();
    }
    return since > 0;
}

struct bytes author_in(const Etcdserverpb__Author *a)
{
    return kv_author_before(
        bytes_in(a->full_record.len > 0 ? a->full_record : a->record),
        KV_AUTHOR_TAGS_END);
}

/* Returns false if no further changes are needed. */
static bool add_changes(struct history *h, const Etcdserverpb__WatchResponse *r,
                        int64_t now)
{
    if (h->since_ns != 0 && r->n_extras < r->n_events) {
        ctl_fail(CTL_ERROR,
                 "this server does not record when changes were made: give "
                 "--since a revision instead of a time");
    }
    for (size_t i = 0; i < r->n_events; i++) {
        struct change c = {.event = r->events[i],
                           .size = r->events[i]->kv->value.len};
        if (i < r->n_extras) {
            c.extra = r->extras[i];
            c.size = r->extras[i]->value_size;
            c.time_ns = r->extras[i]->mtime_ns;
        }
        if (i < r->n_authors) {
            c.author = author_in(r->authors[i]);
        }
        /* The watch may begin with a revision from before that time. */
        if (h->since_ns != 0 && c.time_ns <= h->since_ns) {
            continue;
        }
        if (h->visit == NULL) {
            array_grow(h->changes, h->count, h->capacity);
            h->changes[h->count++] = c;
            continue;
        }
        const bool wants_more = h->visit(h, &c);
        h->count++;
        if (!wants_more) {
            return false;
        }
    }
    const bool is_past_now =
        r->n_events > 0 && r->events[r->n_events - 1]->kv->mod_revision > now;
    /* The server counts `last` from its own newest revision. */
    const bool is_complete = is_past_now && h->count >= h->last;
    return !is_complete && (h->enough == 0 || h->count < h->enough);
}

/* Returns how long to wait for a batch after this response of etcd. */
static int64_t etcd_batch_wait_ms(const Etcdserverpb__WatchResponse *r)
{
    size_t revisions = 0;
    for (size_t i = 0; i < r->n_events; i++) {
        revisions += i == 0 || r->events[i]->kv->mod_revision !=
                                   r->events[i - 1]->kv->mod_revision;
    }
    if (revisions == ETCD_BATCH_REVISIONS) {
        return ETCD_NEXT_BATCH_MS;
    }
    return r->created ? ETCD_FIRST_BATCH_MS : 0;
}

/* Waits for at least a millisecond, unless there is a message. */
static bool has_message_by(const struct stream *s, int64_t deadline_ns)
{
    const int64_t soon_ns = loop_now_ns() + MS_NS;
    deadline_ns = deadline_ns > soon_ns ? deadline_ns : soon_ns;
    while (list_is_empty(&s->messages) && s->open && !session_interrupted &&
           loop_now_ns() < deadline_ns) {
        session_wait_for_streams(NULL,
                                 (deadline_ns - loop_now_ns()) / MS_NS + 1);
    }
    return !list_is_empty(&s->messages);
}

/* Collects the watch's events up to revision `now`. It requests a progress
 * notification once the server should have sent them all, so the notification
 * follows them however slow the link is. Returns false if the stream ended
 * because the auth token was stale. */
static bool read_all(struct stream *s, struct history *h, int64_t now,
                     bool is_keelfs)
{
    int64_t ask_at_ns =
        is_keelfs ? 0 : loop_now_ns() + ETCD_NEXT_BATCH_MS * MS_NS;
    bool has_asked = false, wants_more = true;
    while (wants_more && !session_interrupted) {
        if (!has_message_by(s, ask_at_ns)) {
            stream_watch(s, NULL);
            has_asked = true;
        }
        Etcdserverpb__WatchResponse *r =
            stream_next(s, &etcdserverpb__watch_response__descriptor, NULL);
        if (r == NULL && s->code != GRPC_UNAVAILABLE && stream_is_lost(s)) {
            return false;
        }
        if (r == NULL) {
            ctl_fail(CTL_ERROR, "%s", s->why);
        }
        if (r->compact_revision != 0) {
            h->from = r->compact_revision;
            return true;
        }
        if (r->n_events == 0 && !r->created) {
            wants_more = !has_asked || r->header->revision < now;
        } else {
            const int64_t wait_ms = is_keelfs ? 0 : etcd_batch_wait_ms(r);
            ask_at_ns = loop_now_ns() + wait_ms * MS_NS;
            has_asked &= wait_ms == 0;
            wants_more = add_changes(h, r, now);
        }
        if (h->visit != NULL) {
            protobuf_c_message_free_unpacked(&r->base, NULL);
        }
    }
    return true;
}

/* A watch from a revision that a restore has skipped ends as compacted, but a
 * read of it succeeds. */
static bool is_readable(ProtobufCBinaryData key, int64_t revision)
{
    const char *why;
    return revision > 0 &&
           RPC_TRY(&why, range, .key = key, .revision = revision,
                   .count_only = true) != NULL;
}

void history_read(ProtobufCBinaryData key, ProtobufCBinaryData end, int64_t now,
                  struct history *h)
{
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    int64_t from = h->after + 1;
    if (h->after >= now) {
        return; /* a watch of the future reports no progress */
    }
    const bool is_keelfs = history_is_from_keelfs();
    create.key = key;
    create.range_end = end;
    create.no_values = h->no_values;
    create.extended =
        h->no_values || h->attributes || h->authors || h->since_ns != 0;
    create.authors = h->authors;
    create.since_ns = h->since_ns;
    create.last = h->last;
    do { /* after a compaction, retry from the oldest remaining revision */
        struct stream s;
        create.start_revision = from;
        do {
            stream_open(&s, SESSION_WATCH);
            stream_watch(&s, &create);
            h->from = 0;
            h->count = 0;
        } while (!read_all(&s, h, now, is_keelfs));
        stream_end(&s);
        from = h->from;
    } while (h->from != 0 && h->count == 0 && create.start_revision != from);
    const bool has_moved = create.start_revision > h->after + 1;
    h->begins_in_gap = has_moved && is_readable(key, h->after);
    h->from = has_moved && !h->begins_in_gap ? create.start_revision : 0;
}
