#include "cmd/history/changeset_reader.h"

#include <stdlib.h>

#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/rpc.h"
#include "cmd/history/trial_attributes.h"
#include "lib/base/array.h"
#include "lib/base/time_units.h"
#include "lib/kv/attr_record.h"

#define WINDOW_FIRST  2048 /* events */
#define WINDOW_GROWTH 8
#define MARGIN        16384 /* events on each side of the revisions of interest */
#define SURROUNDING   10000 /* revisions on each side of them */
#define PAGE          1000  /* keys */

static void add_part(struct changeset_reader *r, struct selection s)
{
    const Etcdserverpb__RangeResponse *first = selection_read_first(&s, 0);
    if (first != NULL) {
        r->now = session_revision(first->header);
        r->parts[r->parts_count++] = s;
    }
}

struct changeset_reader changeset_reader_of(const struct selection *s)
{
    struct changeset_reader r = {
        .history = {.no_values = true, .authors = true},
        .highest = INT64_MAX,
        .focus_first = INT64_MAX,
        .focus_last = INT64_MAX,
        .after_max = MARGIN,
        .patience_events = SIZE_MAX,
        .versions = xcalloc(1, sizeof(struct arena)),
        .all.older = OLDER_UNREAD};
    struct buf prefix = {0};
    buf_append(&prefix, s->key);
    if (prefix.size > 0 && prefix.data[prefix.size - 1] != '/') {
        buf_append_byte(&prefix, '/');
    }
    r.directory = buf_bytes(&prefix);
    if (prefix.size > s->key.size || s->kind == SELECT_DIRECTORY) {
        r.all.named = (struct bytes){prefix.data, prefix.size - 1};
        add_part(&r, select_keys("", r.all.named, SELECT_KEY));
    }
    add_part(&r,
             s->is_partial ? *s : select_keys("", r.directory, SELECT_PREFIX));
    if (r.parts_count == 0) {
        ctl_fail(CTL_ERROR, "permission denied: name a file or directory that "
                            "your roles let you read");
    }
    return r;
}

bool changeset_reader_covers(const struct changeset_reader *r, struct bytes key)
{
    if (r->parts[0].is_partial) {
        return selection_has_key(&r->parts[0], key);
    }
    return bytes_equal(key, r->all.named) ||
           bytes_starts_with(key, r->directory);
}

void changeset_reader_focus(struct changeset_reader *r, int64_t lowest,
                            int64_t highest)
{
    r->lowest = r->focus_first = lowest;
    r->highest = r->focus_last = highest;
}

/* --- reading events --- */

static int by_revision(const void *a, const void *b)
{
    const struct key_event *x = a, *y = b;
    return x->revision != y->revision ? (x->revision < y->revision ? -1 : 1)
                                      : bytes_compare(x->key, y->key);
}

/* Folds the events of the revisions that all windows cover. */
static void fold(struct changeset_reader *r)
{
    struct changesets *all = &r->all;
    *all = (struct changesets){.named = all->named};
    r->start = 0;
    r->end = r->now;
    for (size_t part = 0; part < r->parts_count; part++) {
        const struct event_window *w = &r->windows[part];
        if (w->start >= r->start) {
            r->start = w->start;
            all->older_ns = w->start_ns;
        }
        r->end = w->end < r->end ? w->end : r->end;
        r->compacted =
            w->compacted > r->compacted ? w->compacted : r->compacted;
    }
    all->older = r->start > 0       ? OLDER_UNREAD
                 : r->compacted > 0 ? OLDER_COMPACTED
                                    : OLDER_NONE;
    all->start = r->start > 0 ? r->start : r->compacted + 1;
    for (size_t part = 0; part < r->parts_count; part++) {
        for (size_t i = 0; i < r->windows[part].count; i++) {
            const struct key_event *e = &r->windows[part].events[i];
            if (e->revision >= r->start && e->revision <= r->end) {
                array_grow(all->events, all->count, all->capacity);
                all->events[all->count++] = *e;
            }
        }
    }
    if (all->count > 0) {
        qsort(all->events, all->count, sizeof *all->events, by_revision);
        if (all->older_ns == 0 || all->events[0].time_ns < all->older_ns) {
            all->older_ns = all->events[0].time_ns;
        }
    }
    if (all->older == OLDER_COMPACTED) {
        const int64_t since = history_since();
        if (since > 0 && since < all->older_ns / SECOND_NS) {
            all->older_ns = (since + 1) * SECOND_NS;
        }
    }
    changesets_fold(all);
    changesets_link_parts(all);
    r->next = all->newest;
}

static void read_window(struct changeset_reader *r, size_t part)
{
    struct event_window *w = &r->windows[part];
    struct window_request q = {
        .history = r->history,
        .now = r->now,
        .named = r->all.named,
        .first = w->start > 0 && w->start < r->focus_first ? w->start
                                                           : r->focus_first,
        .last = r->focus_last,
        .before_max = MARGIN,
        .after_max = r->after_max};
    for (size_t i = 0; i < w->count && w->events[i].revision <= r->focus_last;
         i++) {
        q.before_max += WINDOW_GROWTH - 1;
    }
    /* The borders of a burst can depend on older events, so look for a number
     * in the first two windows of a list. */
    const bool tries_newest =
        r->window <= (size_t)WINDOW_FIRST * WINDOW_GROWTH &&
        history_is_from_keelfs();
    if (r->focus_first == INT64_MAX || tries_newest) {
        q.history.last = r->window;
    } else {
        const int64_t revisions = (int64_t)(r->window / WINDOW_GROWTH);
        q.first = q.first < r->now ? q.first : r->now;
        q.history.after = q.first > revisions ? q.first - revisions : 0;
    }
    if (!r->is_lent) {
        event_window_fini(w);
    }
    *w = event_window_read(&r->parts[part], q);
}

/* --- moving the window of a list --- */

static bool moves_window(const struct changeset_reader *r)
{
    return r->list_length > 0 && r->events_max == 0 && r->window >= MARGIN;
}

/* Counts the events of the window up to a revision. */
static size_t count_up_to(const struct changeset_reader *r, int64_t revision)
{
    size_t low = 0, high = r->all.count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (r->all.events[middle].revision <= revision) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Returns a request for the events that are not yet listed, and as many older
 * ones. It includes all of a listed changeset that began among them, whose
 * beginning would otherwise look like another changeset. */
static struct window_request request_to_move(const struct changeset_reader *r)
{
    const size_t unlisted = count_up_to(r, r->highest);
    struct window_request q = {
        .history = r->history,
        .now = r->now,
        .named = r->all.named,
        .first = r->start,
        .last = r->highest < r->now ? r->highest : r->now,
        .before_max = unlisted > MARGIN ? unlisted : MARGIN,
        .after_max = MARGIN};
    const struct changeset *set = r->all.newest;
    while (set != NULL && set->first->revision > r->highest) {
        set = set->older;
    }
    if (set != NULL && set->last->revision > q.last) {
        q.last = set->last->revision;
    }
    q.last = q.last > q.first ? q.last : q.first;
    /* Expect somewhat fewer than before_max events, if they are as dense as the
     * oldest ones here. A window that is too full is read twice. */
    const size_t sample = r->all.count < MARGIN ? r->all.count : MARGIN;
    const int64_t sample_end =
        sample == MARGIN ? r->all.events[sample - 1].revision : r->end;
    const double span = 0.9 * (double)(sample_end - r->start + 1) *
                        (double)q.before_max / (double)(sample + 1);
    /* Such steps would take long to cross the revisions skipped by a restore.
     */
    const bool can_step =
        span + 2 < (double)q.first && !r->windows[0].begins_in_gap;
    q.history.after = can_step ? q.first - (int64_t)span - 2 : 0;
    return q;
}

static void move_window(struct changeset_reader *r)
{
    const struct window_request q = request_to_move(r);
    free(r->all.events);
    arena_fini(&r->all.arena);
    arena_fini(r->versions);
    for (size_t i = 0; i < r->parts_count; i++) {
        event_window_fini(&r->windows[i]);
        r->windows[i] = event_window_read(&r->parts[i], q);
    }
    fold(r);
}

/* --- choosing how to read more --- */

static void read_more(struct changeset_reader *r)
{
    if (r->before_reading != NULL) {
        r->before_reading(r);
    }
    r->is_lent &= r->list_length == 0;
    r->writers_start = r->prefetched_number = 0;
    if (moves_window(r)) {
        move_window(r);
        return;
    }
    if (r->window < SIZE_MAX / WINDOW_GROWTH / WINDOW_GROWTH) {
        r->window = r->window == 0 ? WINDOW_FIRST : r->window * WINDOW_GROWTH;
    }
    if (!r->is_lent) {
        free(r->all.events);
        arena_fini(&r->all.arena);
    }
    for (size_t i = 0; i < r->parts_count; i++) {
        if (r->window == WINDOW_FIRST || r->windows[i].start > 0) {
            read_window(r, i);
        }
    }
    fold(r);
}

struct changeset_reader changeset_surroundings(const struct changeset_reader *r,
                                               int64_t first, int64_t last)
{
    struct changeset_reader wide = {.all.named = r->all.named};
    for (size_t size = 0; wide.parts_count == 0 && size <= r->directory.size;
         size++) {
        wide.directory = (struct bytes){r->directory.data, size};
        if (size == 0 || r->directory.data[size - 1] == '/') {
            add_part(&wide, select_keys("", wide.directory, SELECT_PREFIX));
        }
    }
    if (wide.parts_count == 0 && r->parts[0].is_partial) {
        add_part(&wide, r->parts[0]);
    }
    if (wide.parts_count > 0) {
        wide.now =
            wide.now < last + SURROUNDING ? wide.now : last + SURROUNDING;
        struct window_request q = {.history = r->history,
                                   .now = wide.now,
                                   .named = r->all.named,
                                   .first = first,
                                   .last = last,
                                   .before_max = MARGIN,
                                   .after_max = MARGIN};
        q.history.after = first > SURROUNDING ? first - SURROUNDING : 0;
        wide.windows[0] = event_window_read(&wide.parts[0], q);
        fold(&wide);
    }
    return wide;
}

/* --- the net effect --- */

struct fs_record key_version_record(struct key_version v)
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
    const struct fs_record x = key_version_record(a), y = key_version_record(b);
    return x.given == y.given && x.mode == y.mode && x.uid == y.uid &&
           x.gid == y.gid && x.kind == y.kind && x.device == y.device &&
           xattrs_equal_without_trial(x.xattrs, y.xattrs);
}

/* Keys as they were before a changeset. */
struct page {
    Etcdserverpb__RangeResponse *keys;
    size_t at;
    bool is_last; /* no key of the path follows */
};

static Etcdserverpb__RangeRequest
request_before(const struct changeset_reader *r, const struct changeset *set,
               struct bytes key)
{
    Etcdserverpb__RangeRequest request = {0};
    request.key = data_of(key);
    if (set->files.count > 1 && !bytes_equal(key, r->all.named)) {
        request.range_end = r->parts[r->parts_count - 1].end;
    }
    request.revision = set->first->revision - 1;
    request.limit = set->files.count < PAGE ? (int64_t)set->files.count : PAGE;
    request.keys_only = request.extended = request.count_bounded = true;
    return request;
}

/* Reads the key as it was before the changeset. Its `kv` is NULL if it did not
 * exist, or is compacted. Call this in key order. */
static struct key_version read_before(const struct changeset_reader *r,
                                      const struct changeset *set,
                                      struct bytes key, struct page *p)
{
    while (p->keys != NULL && p->at < p->keys->n_kvs &&
           bytes_compare(bytes_in(p->keys->kvs[p->at]->key), key) < 0) {
        p->at++;
    }
    if ((p->keys == NULL || p->at == p->keys->n_kvs) && !p->is_last &&
        set->first->revision > r->compacted) {
        const Etcdserverpb__RangeRequest request = request_before(r, set, key);
        protobuf_c_message_free_unpacked((ProtobufCMessage *)p->keys, NULL);
        const char *why;
        *p = (struct page){.keys = rpc_try_range(request, &why)};
        if (p->keys == NULL && session_error().status != ST_COMPACTED) {
            ctl_fail(CTL_ERROR, "%s", why);
        }
        p->is_last =
            p->keys != NULL && request.range_end.len > 0 && !p->keys->more;
    }
    const bool is_found = p->keys != NULL && p->at < p->keys->n_kvs &&
                          bytes_equal(bytes_in(p->keys->kvs[p->at]->key), key);
    return is_found
               ? key_version_copy(r->versions, key_version_at(p->keys, p->at))
               : (struct key_version){0};
}

/* Returns true if only the older state can tell a new name from an exchange. */
static bool may_hide_exchange(const struct changeset_reader *r,
                              const struct key_event *e)
{
    return event_may_replace(e) && !e->is_along && e->previous == NULL &&
           e->partner == NULL && r->all.older != OLDER_NONE;
}

/* The window omits further writes to a key with a lease. */
static bool window_has_version_before(const struct key_event *e)
{
    return e->previous != NULL && e->previous->result.kv != NULL &&
           e->previous->result.kv->lease == 0;
}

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
    if (window_has_version_before(f->first)) {
        return f->first->previous->result;
    }
    const struct key_version old = read_before(r, set, f->node.key, p);
    return old.kv != NULL ? old : (struct key_version){.kv = &unknown};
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
    Etcdserverpb__RangeResponse *r = rpc_try_range(request, &why);
    const bool is_own =
        r != NULL && r->n_authors == 1 && r->n_extras == 1 &&
        r->extras[0]->written_ns == 0 /* it was not moved there */ &&
        bytes_equal(author_in(r->authors[0]), e->author);
    protobuf_c_message_free_unpacked((ProtobufCMessage *)r, NULL);
    return is_own;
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

/* A client's put counts even if it repeats the value. Otherwise the list could
 * stay empty for a million revisions. */
static bool is_clients_put(const struct changed_file *f)
{
    return f->progress != FILE_UNWRITTEN && !author_has_bursts(f->last->author);
}

/* Sends the first request of keep_net_effect() for the next sets of a list. */
static void prefetch_versions(struct changeset_reader *r,
                              const struct changeset *set)
{
    int64_t keys = 0;
    prefetch_drop(&r->prefetch);
    for (; set != NULL && keys < PREFETCH_KEYS && keys < r->list_length &&
           set->last->revision >= r->lowest;
         set = set->older) {
        r->prefetched_number = set->last->revision;
        each_changed_file (f, &set->files) {
            const bool is_read =
                may_hide_exchange(r, f->first) ||
                !(is_clients_put(f) || event_creates(f->first) ||
                  window_has_version_before(f->first));
            if (is_read && !set->is_net &&
                set->first->revision > r->compacted) {
                prefetch_range(&r->prefetch,
                               request_before(r, set, f->node.key));
                keys += (int64_t)set->files.count;
                break;
            }
        }
    }
}

/* Returns false if no file is left. */
static bool keep_net_effect(const struct changeset_reader *r,
                            struct changeset *set)
{
    struct page page = {0};
    for (struct omap_node *n = omap_first(&set->files);
         !set->is_net && n != NULL;) {
        struct changed_file *f = changed_file_of(n);
        n = omap_next(n);
        if (may_hide_exchange(r, f->first)) {
            f->first->replaces =
                read_before(r, set, f->node.key, &page).kv != NULL;
        }
        if (is_clients_put(f)) {
            continue;
        }
        f->before = version_before(r, set, f, &page);
        if (!has_effect(r, f, f->before)) {
            omap_remove(&set->files, &f->node);
        }
    }
    protobuf_c_message_free_unpacked((ProtobufCMessage *)page.keys, NULL);
    set->is_net = true;
    return set->files.count > 0;
}

/* --- walking through the changesets --- */

struct writer_search {
    struct history history;
    struct changeset_reader *reader;
};

static bool note_writer(struct history *h, const struct change *c)
{
    struct changeset_reader *r =
        container_of(h, struct writer_search, history)->reader;
    const struct bytes writer = author_writer(c->author);
    if (c->event->kv->mod_revision >= r->start) {
        return false;
    }
    if (c->event->kv->lease == 0 && omap_find(&r->writers, writer) == NULL) {
        struct omap_node *node = xcalloc(1, sizeof *node + writer.size);
        node->key = (struct bytes){(uint8_t *)(node + 1), writer.size};
        if (writer.size > 0) {
            memcpy(node + 1, writer.data, writer.size);
        }
        (void)omap_insert(&r->writers, node);
    }
    return true;
}

/* Returns true if the changeset may continue one that precedes the window. A
 * minute of a busy path can be too much to keep, so only its writers are. */
static bool may_continue_unread(struct changeset_reader *r,
                                const struct changeset *set)
{
    const bool is_decided =
        set->earlier_part != NULL ||
        (set->previous != NULL && set->previous->previous != NULL);
    if (is_decided || !author_has_bursts(set->first->author) ||
        set->first->time_ns - r->all.older_ns >= CHANGESET_STALL_NS) {
        return false;
    }
    if (r->writers_start != r->start) {
        const struct selection *s = &r->parts[r->parts_count - 1];
        struct writer_search search = {r->history, r};
        search.history.since_ns = r->all.older_ns - CHANGESET_STALL_NS;
        search.history.visit = note_writer;
        for (struct omap_node *n; (n = omap_first(&r->writers)) != NULL;) {
            omap_remove(&r->writers, n);
            free(n);
        }
        r->writers_start = r->start;
        history_read(s->from, s->end, r->start, &search.history);
    }
    return omap_find(&r->writers, author_writer(set->first->author)) != NULL;
}

static bool needs_wider_window(struct changeset_reader *r,
                               const struct changeset *set)
{
    const size_t searched =
        moves_window(r) ? count_up_to(r, set->last->revision) : r->window;
    return r->all.older == OLDER_UNREAD && searched < r->patience_events &&
           (set->is_cut || may_continue_unread(r, set));
}

static bool needs_older_events(const struct changeset_reader *r)
{
    const bool may_search = r->events_max == 0 || r->window < r->events_max;
    const bool is_recent =
        r->all.older_ns == 0 || r->all.older_ns > r->since_ns;
    return r->window == 0 || (r->start > r->lowest && may_search && is_recent);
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
        } else if (set == NULL || needs_wider_window(r, set)) {
            read_more(r);
        } else {
            r->highest = set->last->revision - 1;
            set->is_cut |= set->first->revision <= r->compacted;
            if (r->prefetched_number == 0 ||
                set->last->revision < r->prefetched_number) {
                prefetch_versions(r, set);
            }
            if (keep_net_effect(r, set)) {
                r->is_lent = true;
                return set;
            }
        }
    }
    return NULL;
}

const struct changeset *changeset_around(struct changeset_reader *r,
                                         int64_t revision)
{
    changeset_reader_focus(r, revision, revision);
    for (;; r->after_max *= WINDOW_GROWTH) {
        const struct changeset *set = NULL;
        r->window = 0;
        do {
            read_more(r);
        } while (r->start > revision);
        for (size_t i = 0; set == NULL && i < r->all.count; i++) {
            set = r->all.events[i].revision == revision ? r->all.events[i].set
                                                        : NULL;
        }
        if (set == NULL) {
            return NULL;
        }
        /* It may go on if it reaches far into the events that follow. */
        if (r->end == r->now ||
            set->last->revision - revision <= (r->end - revision) / 2) {
            r->lowest = r->highest = set->last->revision;
            return changeset_next(r);
        }
    }
}

int64_t changeset_earlier_number(const struct changeset_reader *r,
                                 const struct changeset *set)
{
    struct changeset *part = set->earlier_part;
    while (part != NULL && !keep_net_effect(r, part)) {
        part = part->earlier_part;
    }
    return part != NULL ? part->last->revision : 0;
}

const struct changeset *changeset_read_earlier_part(struct changeset_reader *r,
                                                    const struct changeset *set)
{
    r->lowest = r->highest = changeset_earlier_number(r, set);
    return r->lowest > 0 ? changeset_next(r) : NULL;
}

const struct changeset *changeset_later_part(const struct changeset_reader *r,
                                             const struct changeset *set)
{
    struct changeset *part = set->later_part;
    while (part != NULL && !keep_net_effect(r, part)) {
        part = part->later_part;
    }
    return part;
}

const struct changeset *changeset_last_part(const struct changeset_reader *r,
                                            const struct changeset *set)
{
    struct changeset *part = set->later_part;
    if (part == NULL) {
        return set;
    }
    while (part->later_part != NULL) {
        part = part->later_part;
    }
    while (part != set && !keep_net_effect(r, part)) {
        part = part->earlier_part;
    }
    return part;
}
