#include "cmd/ctl/past_events.h"

#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/session.h"
#include "lib/base/array.h"
#include "lib/kv/author.h"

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
        /* A server before 0.3.0 ignores since_ns, so filter here too. */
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

/* Collects the watch's events up to revision `now`. It waits for a progress
 * notification that has reached `now`, and then until the stream is briefly
 * idle, because etcd before 3.4.25 may send the notification ahead of the
 * events. Returns false if the stream ended because the auth token was
 * stale. */
static bool read_all(struct stream *s, struct history *h, int64_t now)
{
    bool caught_up = false;
    while (!session_interrupted) {
        session_wait(NULL, h->is_keelfs ? 1 : 50);
        if (list_is_empty(&s->messages) && caught_up) {
            return true;
        }
        if (list_is_empty(&s->messages)) {
            stream_watch(s, NULL);
        }
        do {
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
            caught_up |=
                r->n_events == 0 && !r->created && r->header->revision >= now;
            const bool wants_more = add_changes(h, r, now);
            if (h->visit != NULL) {
                protobuf_c_message_free_unpacked(&r->base, NULL);
            }
            if (!wants_more) {
                return true;
            }
        } while (!list_is_empty(&s->messages));
    }
    return true;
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
    create.key = key;
    create.range_end = end;
    create.no_values = h->no_values;
    create.extended = h->no_values || h->authors || h->since_ns != 0;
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
        } while (!read_all(&s, h, now));
        stream_end(&s);
        from = h->from;
    } while (h->from != 0 && h->count == 0 && create.start_revision != from);
    h->from = create.start_revision > h->after + 1 ? create.start_revision : 0;
}
