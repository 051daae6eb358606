#include "cmd/history/changeset_reader.h"

#include <stdio.h>
#include <stdlib.h>

#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/rpc.h"
#include "lib/base/array.h"
#include "lib/base/time_units.h"
#include "lib/kv/attr_record.h"

#define WINDOW_FIRST  2048 /* events */
#define WINDOW_GROWTH 8
#define SURROUNDING   10000 /* revisions on each side */
#define PAGE          1000  /* keys */

/* Returns the time of the oldest revision in whole seconds, or 0 on stock etcd.
 */
static int64_t history_since(void)
{
    const char *why;
    const Etcdserverpb__StatusResponse *s = RPC_TRY(&why, status, 0);
    return s != NULL ? s->historysince : 0;
}

static void add_part(struct changeset_reader *r, struct bytes key,
                     enum selection_kind kind)
{
    const struct selection s = select_keys("", key, kind);
    const Etcdserverpb__RangeResponse *first = selection_read_first(&s, 0);
    if (first != NULL) {
        r->now = session_revision(first->header);
        r->histories[r->parts_count] =
            (struct history){.no_values = true,
                             .authors = true,
                             .is_keelfs = history_since() > 0};
        r->parts[r->parts_count++] = s;
    }
}

struct changeset_reader changeset_reader_of(const struct selection *s)
{
    struct changeset_reader r = {.highest = INT64_MAX,
                                 .patience_events = SIZE_MAX,
                                 .all.older = OLDER_UNREAD};
    struct buf prefix = {0};
    buf_append(&prefix, s->key);
    if (prefix.size > 0 && prefix.data[prefix.size - 1] != '/') {
        buf_append_byte(&prefix, '/');
    }
    r.directory = buf_bytes(&prefix);
    if (prefix.size > s->key.size || s->kind == SELECT_DIRECTORY) {
        r.all.named = (struct bytes){prefix.data, prefix.size - 1};
        add_part(&r, r.all.named, SELECT_KEY);
    }
    add_part(&r, r.directory, SELECT_PREFIX);
    if (r.parts_count == 0) {
        ctl_fail(CTL_ERROR, "permission denied: name a file or directory that "
                            "your roles let you read");
    }
    return r;
}

bool changeset_reader_covers(const struct changeset_reader *r, struct bytes key)
{
    return bytes_equal(key, r->all.named) ||
           bytes_starts_with(key, r->directory);
}

/* --- reading events --- */

static struct key_event event_of(const struct change *c)
{
    const bool is_put = c->event->type == MVCCPB__EVENT__EVENT_TYPE__PUT;
    struct key_event e = {.key = bytes_in(c->event->kv->key),
                          .author = c->author,
                          .revision = c->event->kv->mod_revision,
                          .time_ns = c->time_ns};
    if (is_put) {
        e.result = (struct key_version){c->event->kv, c->extra};
    }
    if (c->extra != NULL) {
        e.other_name =
            bytes_in(is_put ? c->extra->moved_from : c->extra->moved_to);
        e.is_along = c->extra->along != 0;
    }
    return e;
}

static int by_revision(const void *a, const void *b)
{
    const struct key_event *x = a, *y = b;
    return x->revision != y->revision ? (x->revision < y->revision ? -1 : 1)
                                      : bytes_compare(x->key, y->key);
}

/* Folds the events that were read, from revision `start` on. */
static void fold(struct changeset_reader *r, int64_t start)
{
    struct changesets *all = &r->all;
    *all = (struct changesets){.named = all->named,
                               .older = start > 0          ? OLDER_UNREAD
                                        : r->compacted > 0 ? OLDER_COMPACTED
                                                           : OLDER_NONE};
    for (size_t part = 0; part < r->parts_count; part++) {
        for (size_t i = 0; i < r->histories[part].count; i++) {
            const struct key_event e = event_of(&r->histories[part].changes[i]);
            if (e.revision >= start && e.revision <= r->now && e.key.size > 0) {
                array_grow(all->events, all->count, all->capacity);
                all->events[all->count++] = e;
            }
        }
    }
    if (all->count > 0) {
        qsort(all->events, all->count, sizeof *all->events, by_revision);
        all->older_ns = all->events[0].time_ns;
    }
    if (all->older == OLDER_COMPACTED) {
        const int64_t since = history_since();
        if (since > 0 && since < all->older_ns / SECOND_NS) {
            all->older_ns = (since + 1) * SECOND_NS;
        }
    }
    changesets_fold(all);
    r->next = all->newest;
}

static void read_more(struct changeset_reader *r)
{
    int64_t start = 0;
    (void)fflush(stdout);
    r->window = r->window == 0 ? WINDOW_FIRST : r->window * WINDOW_GROWTH;
    for (size_t i = 0; i < r->parts_count; i++) {
        struct history *h = &r->histories[i];
        if (h->count >= h->last) {
            h->last = r->window;
            history_read(r->parts[i].from, r->parts[i].end, r->now, h);
        }
        if (h->count >= h->last &&
            h->changes[0].event->kv->mod_revision > start) {
            start = h->changes[0].event->kv->mod_revision;
        }
        r->compacted = h->from > r->compacted ? h->from : r->compacted;
    }
    fold(r, start);
}

struct changeset_reader changeset_surroundings(const struct changeset_reader *r,
                                               int64_t first, int64_t last)
{
    struct changeset_reader wide = {.all.named = r->all.named};
    for (size_t size = 0; wide.parts_count == 0 && size <= r->directory.size;
         size++) {
        wide.directory = (struct bytes){r->directory.data, size};
        if (size == 0 || r->directory.data[size - 1] == '/') {
            add_part(&wide, wide.directory, SELECT_PREFIX);
        }
    }
    if (wide.parts_count > 0) {
        struct history *h = &wide.histories[0];
        h->after = first > SURROUNDING ? first - SURROUNDING : 0;
        h->until = last + SURROUNDING;
        history_read(wide.parts[0].from, wide.parts[0].end, wide.now, h);
        fold(&wide, 0);
    }
    return wide;
}

/* --- the net effect --- */

static struct fs_record record_of(struct key_version v)
{
    struct fs_record r = {0};
    if (v.extra != NULL) {
        (void)fs_record_read(bytes_in(v.extra->attrs), &r);
    }
    r.given &= FS_GIVEN_MODE | FS_GIVEN_UID | FS_GIVEN_GID;
    return r;
}

bool versions_have_same_attributes(struct key_version a, struct key_version b)
{
    const struct fs_record x = record_of(a), y = record_of(b);
    return x.given == y.given && x.mode == y.mode && x.uid == y.uid &&
           x.gid == y.gid && x.kind == y.kind && x.device == y.device &&
           bytes_equal(x.xattrs, y.xattrs);
}

/* Keys as they were before a changeset. */
struct page {
    const Etcdserverpb__RangeResponse *keys;
    size_t at;
};

/* Returns the version that the changeset replaced. Call it in key order. */
static struct key_version version_before(const struct changeset_reader *r,
                                         const struct changeset *set,
                                         const struct changed_file *f,
                                         struct page *p)
{
    static const Mvccpb__KeyValue unknown = MVCCPB__KEY_VALUE__INIT;
    if (event_creates(f->first)) {
        return (struct key_version){0};
    }
    if (f->first->previous != NULL) {
        return f->first->previous->result;
    }
    while (p->keys != NULL && p->at < p->keys->n_kvs &&
           !bytes_equal(bytes_in(p->keys->kvs[p->at]->key), f->node.key)) {
        p->at++;
    }
    if ((p->keys == NULL || p->at == p->keys->n_kvs) &&
        set->first->revision > r->compacted) {
        Etcdserverpb__RangeRequest request = {0};
        request.key = data_of(f->node.key);
        if (set->files.count > 1 && !bytes_equal(f->node.key, r->all.named)) {
            request.range_end = r->parts[r->parts_count - 1].end;
        }
        request.revision = set->first->revision - 1;
        request.limit =
            set->files.count < PAGE ? (int64_t)set->files.count : PAGE;
        request.keys_only = request.extended = request.count_bounded = true;
        const char *why;
        *p = (struct page){.keys = rpc_try_range(request, &why)};
        if (p->keys == NULL && session_error().status != ST_COMPACTED) {
            ctl_fail(CTL_ERROR, "%s", why);
        }
    }
    return p->keys != NULL && p->at < p->keys->n_kvs
               ? key_version_at(p->keys, p->at)
               : (struct key_version){.kv = &unknown};
}

/* Returns true if a rename's author had also written its source, as a program
 * does that saves through a temporary file. */
static bool renames_own_file(const struct key_event *e)
{
    Etcdserverpb__RangeRequest request = {0};
    request.key = data_of(e->other_name);
    request.revision = e->revision - 1;
    request.keys_only = request.extended = request.authors = true;
    const char *why;
    const Etcdserverpb__RangeResponse *r = rpc_try_range(request, &why);
    return r != NULL && r->n_authors == 1 && r->n_extras == 1 &&
           r->extras[0]->written_ns == 0 /* it was not moved there */ &&
           bytes_equal(author_in(r->authors[0]), e->author);
}

static bool has_effect(const struct changeset_reader *r,
                       const struct changed_file *f, struct key_version old)
{
    const struct key_version new = f->last->result;
    if (new.kv == NULL) {
        return old.kv != NULL && (old.kv->lease == 0 || f->last->is_along ||
                                  bytes_equal(f->node.key, r->all.named));
    }
    const struct bytes source = f->last->other_name;
    return old.extra == NULL || new.extra == NULL ||
           old.extra->value_size != new.extra->value_size ||
           old.extra->value_sum != new.extra->value_sum ||
           !versions_have_same_attributes(old, new) ||
           (source.size > 0 && !changeset_reader_covers(r, source) &&
            !renames_own_file(f->last));
}

static void keep_net_effect(const struct changeset_reader *r,
                            struct changeset *set)
{
    struct page page = {0};
    for (struct omap_node *n = omap_first(&set->files); n != NULL;) {
        struct changed_file *f = changed_file_of(n);
        n = omap_next(n);
        /* A client's put counts even if it repeats the value. Otherwise the
         * list could stay empty for a million revisions. */
        const bool is_put = f->progress != FILE_UNWRITTEN &&
                            !author_has_bursts(f->last->author);
        if (!is_put && !has_effect(r, f, version_before(r, set, f, &page))) {
            omap_remove(&set->files, &f->node);
        }
    }
}

static bool needs_older_events(const struct changeset_reader *r)
{
    const struct key_event *oldest = r->all.count > 0 ? r->all.events : NULL;
    return r->all.older == OLDER_UNREAD &&
           (r->events_max == 0 || r->window < r->events_max) &&
           (oldest == NULL ||
            (oldest->revision > r->lowest &&
             (oldest->time_ns == 0 || oldest->time_ns > r->since_ns)));
}

struct changeset *changeset_next(struct changeset_reader *r)
{
    while (r->highest >= r->lowest) {
        struct changeset *set = r->next;
        if (set != NULL && set->last->revision > r->highest) {
            r->next = set->older;
        } else if (set == NULL ? !needs_older_events(r)
                               : set->last->revision < r->lowest) {
            break;
        } else if (set == NULL ||
                   (set->is_cut && r->all.older == OLDER_UNREAD &&
                    r->window < r->patience_events)) {
            read_more(r);
        } else {
            r->highest = set->last->revision - 1;
            set->is_cut |= set->first->revision <= r->compacted;
            keep_net_effect(r, set);
            if (set->files.count > 0) {
                return set;
            }
        }
    }
    return NULL;
}
