#include "cmd/history/reverted_renames.h"

#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/rpc.h"
#include "cmd/history/changeset_kinds.h"
#include "lib/kv/locks.h"

#define PAGE 1000 /* keys */

/* Keys at one revision, which are looked up in order. */
struct cursor {
    const struct changeset_reader *reader;
    int64_t revision;
    Etcdserverpb__RangeResponse *page;
    size_t at;
    bool is_last_page;
};

/* A key that had another inode at the restored revision. */
struct name {
    struct omap_node node; /* by `replaced` */
    struct changed_file *file;
    uint64_t restored, replaced;  /* inode numbers, or 0 without a file */
    struct name *source, *target; /* of the renames by the revert */
    struct name *next;
    bool is_added;
};

static void cursor_fini(struct cursor *c)
{
    if (c->page != NULL) {
        protobuf_c_message_free_unpacked(&c->page->base, NULL);
    }
}

static void read_page(struct cursor *c, struct bytes key)
{
    const struct changeset_reader *r = c->reader;
    const bool is_below = bytes_starts_with(key, r->directory);
    Etcdserverpb__RangeRequest request = {0};
    request.key = data_of(key);
    if (is_below) {
        request.range_end = r->parts[r->parts_count - 1].end;
    }
    request.revision = c->revision;
    request.limit = PAGE;
    request.keys_only = request.extended = request.count_bounded = true;
    cursor_fini(c);
    c->page = rpc_range(request);
    c->at = 0;
    c->is_last_page = is_below && !c->page->more;
}

static uint64_t inode_of(struct cursor *c, struct bytes key)
{
    while (c->page != NULL && c->at < c->page->n_kvs &&
           bytes_compare(bytes_in(c->page->kvs[c->at]->key), key) < 0) {
        c->at++;
    }
    if (c->page == NULL || (c->at == c->page->n_kvs && !c->is_last_page)) {
        read_page(c, key);
    }
    if (c->at == c->page->n_kvs) {
        return 0;
    }
    const struct key_version v = key_version_at(c->page, c->at);
    return v.extra != NULL && bytes_equal(bytes_in(v.kv->key), key)
               ? kv_lock_file_number(v.extra->ino, bytes_in(v.extra->attrs))
               : 0;
}

static struct name *read_names(const struct changeset_reader *r,
                               const struct changeset *set,
                               struct change_numbers span, struct arena *arena)
{
    struct cursor restored = {.reader = r, .revision = span.lowest};
    struct cursor replaced = {.reader = r, .revision = span.highest};
    struct name *names = NULL;
    each_changed_file (f, &set->files) {
        const struct name n = {.file = f,
                               .restored = inode_of(&restored, f->node.key),
                               .replaced = inode_of(&replaced, f->node.key),
                               .next = names};
        if (n.restored != n.replaced) {
            names = arena_get(arena, sizeof n);
            *names = n;
        }
    }
    cursor_fini(&restored);
    cursor_fini(&replaced);
    return names;
}

static struct bytes inode_key(const uint64_t *number)
{
    return (struct bytes){(const uint8_t *)number, sizeof *number};
}

static void pair_names(struct name *names)
{
    struct omap sources = {0};
    for (struct name *n = names; n != NULL; n = n->next) {
        n->node.key = inode_key(&n->replaced);
        if (n->replaced != 0) {
            (void)omap_insert(&sources, &n->node);
        }
    }
    for (struct name *n = names; n != NULL; n = n->next) {
        n->source = (struct name *)omap_find(&sources, inode_key(&n->restored));
        if (n->source != NULL) {
            n->source->target = n;
        }
    }
}

static void add_name(struct name *n, const struct changeset *set,
                     struct omap *files, struct arena *arena)
{
    struct changed_file *f =
        changed_file_of(omap_find(&set->files, n->file->node.key));
    if (f == NULL) {
        f = n->file;
        (void)changed_file_add(files, f->first, arena);
        (void)changed_file_add(files, f->last, arena);
    }
    const struct name *other =
        f->last->result.kv != NULL ? n->source : n->target;
    if (other != NULL) {
        f->last->other_name = other->file->node.key;
    }
    n->is_added = true;
}

bool reverted_renames_find(const struct changeset_reader *r,
                           const struct changeset *set, struct bytes directory,
                           struct omap *ret_files, struct arena *arena)
{
    struct change_numbers span;
    const bool is_readable =
        author_is_revert(set->last->author, &span) &&
        span.highest < set->first->revision &&
        selection_read_first(&r->parts[0], span.lowest) != NULL;
    if (!is_readable) {
        return false;
    }
    struct name *names = read_names(r, set, span, arena);
    if (names != NULL && directory.size < r->directory.size) {
        const struct selection s = select_keys("", directory, SELECT_PREFIX);
        struct changeset_reader *wide = arena_get(arena, sizeof *wide);
        *wide = changeset_reader_of(&s);
        const struct changeset *whole =
            changeset_around(wide, set->last->revision);
        if (whole != NULL && whole->files.count > set->files.count) {
            names = read_names(wide, whole, span, arena);
        }
    }
    pair_names(names);
    for (struct name *n = names; n != NULL; n = n->next) {
        if (!changeset_reader_covers(r, n->file->node.key)) {
            continue;
        }
        /* Renames form a chain if one file took the name of another. */
        for (struct name *m = n; m != NULL && !m->is_added; m = m->source) {
            add_name(m, set, ret_files, arena);
        }
        for (struct name *m = n->target; m != NULL && !m->is_added;
             m = m->target) {
            add_name(m, set, ret_files, arena);
        }
    }
    return true;
}
