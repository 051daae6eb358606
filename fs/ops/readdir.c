/* OPENDIR, READDIR, READDIRPLUS and RELEASEDIR.
 *
 * A pass over the directory begins with a READDIR at offset 0, which shows the
 * present.  Offsets are places among ".", ".." and the names of the pass; an
 * entry carries that of what follows it.  A directory that has been removed has
 * no entries, not even those two.
 */

#include <errno.h>
#include <unistd.h>

#include "fs/control/control.h"
#include "fs/core/attr.h"
#include "fs/core/fh_table.h"
#include "fs/core/listing.h"
#include "fs/core/target.h"
#include "fs/notify/empty_dirs.h"
#include "fs/ops/getattr.h"
#include "fs/ops/handlers.h"
#include "fs/ops/names.h"
#include "lib/base/must.h"

#define DOTS     2                      /* "." and ".." */
#define AHEAD    (64 * FS_LISTING_PAGE) /* names read at once, ... */
#define AHEAD_NS 500000000LL            /* ... unless that takes too long */

static struct fs_listing *listing_of(const struct fs_call *c)
{
    return fs_opened(c->fs, c->file.fh);
}

/* --- the beginning of a pass --- */

/* Files of this directory that have been created here and not yet published. */
static void add_pending(struct fs *fs, struct fs_listing *l)
{
    const struct bytes below = buf_bytes(&l->below);
    list_each (at, &fs->pending) {
        const struct fs_node *n = container_of(at, struct fs_node, state_link);
        const struct bytes key = fs_node_key(n);
        struct fs_name name;
        if (key.size > below.size && bytes_starts_with(key, below) &&
            fs_path_name(buf_bytes(&fs->prefix), below, key, &name) &&
            !name.more && name.covered == key.size) {
            fs_listing_add(l, fs_name_bytes(&name), n->id, false);
        }
    }
}

/* Directories whose last key has gone, and that somebody holds. */
static void add_empty(struct fs *fs, struct fs_listing *l)
{
    const struct bytes below = buf_bytes(&l->below);
    list_each (at, &fs->linger->nodes) {
        const struct fs_node *n = container_of(at, struct fs_node, state_link);
        struct fs_name name;
        if (fs_linger_is_sure(fs, n) &&
            bytes_equal(fs_node_parent_key(fs, n), below) &&
            fs_path_name(buf_bytes(&fs->prefix), below, fs_node_key(n),
                         &name)) {
            fs_listing_add(l, fs_name_bytes(&name), n->id, true);
        }
    }
}

/* What the directory has beside the names of its keys. */
static void add_extras(struct fs_call *c, struct fs_listing *l)
{
    const struct kv_txn_result *r = &c->txn.result;
    fs_listing_take_beside(l, r->results + 1, r->results_count - 1);
    if (c->node == c->fs->root && c->fs->options.control_visible) {
        fs_listing_add(l, bytes_of(FS_CONTROL_NAME), FS_CONTROL_ID_FIRST, true);
    }
    add_pending(c->fs, l);
    add_empty(c->fs, l);
    l->extras_count = l->entries_count;
}

static bool is_there_without_keys(const struct fs *fs, const struct fs_node *n)
{
    return n == fs->root || n->empty || fs_directory_is_virtual(fs, n) ||
           fs_has_pending_below(fs, fs_node_key(n));
}

static bool is_removed(const struct fs_listing *l)
{
    const struct fs_node *n = l->node;
    return !l->there || (n->life == FS_GONE && !n->lost);
}

static void pass_ask(struct fs_call *c);

static void pass_found(struct fs_call *c)
{
    struct fs_listing *l = listing_of(c);
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    if (c->node->life != FS_GONE &&
        !bytes_equal(fs_node_key(c->node), buf_bytes(&l->below))) {
        pass_ask(c); /* the directory was renamed meanwhile */
        return;
    }
    const struct kv_range_result *first = &c->txn.result.results[0].range;
    l->revision = fs_call_revision(c);
    l->there = first->items_count > 0 || is_there_without_keys(c->fs, c->node);
    add_extras(c, l);
    fs_listing_take(l, first);
    c->after(c);
}

/* Begins a pass; c->after goes on. */
static void pass_ask(struct fs_call *c)
{
    struct fs *fs = c->fs;
    struct fs_listing *l = listing_of(c);
    struct kv_txn_spec *txn = fs_call_txn(c);
    fs_listing_begin(l);
    fs_listing_question(l, &c->target.key, &c->target.end,
                        &c->success[0].range);
    c->success[0].type = KV_OP_RANGE;
    c->success[0].range.serializable =
        fs->options.consistency == FS_SERIALIZABLE;
    txn->success_count =
        1 + fs_listing_ask_beside(l, &c->target.below, c->success + 1);
    fs_call_ask(c, pass_found);
}

/* --- OPENDIR --- */

static void free_listing(void *listing)
{
    fs_listing_free(listing);
}

static void opened(struct fs_call *c)
{
    struct fs_listing *l = listing_of(c);
    if (c->node->life == FS_GONE || !l->there) {
        fs_reply_errno(c, ESTALE); /* the kernel walks again */
        return;
    }
    l->untouched = true;
    list_push(&c->fs->listings, &l->link);
    c->kept = NULL; /* it is the kernel's from now on */
    fs_reply_opendir(c, l);
}

void fs_opendir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    struct fs *fs = fuse_req_userdata(req);
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c == NULL) {
        return;
    }
    struct fs_node *n = fs_node_of(fs, id);
    const struct fs_asker who = fs_asker_of(req);
    if (n == NULL || n->life == FS_GONE || !n->directory) {
        fs_reply_errno(c, n == NULL || n->life == FS_GONE ? ESTALE : ENOTDIR);
        return;
    }
    if (!fs_may(fs, n, &who, R_OK)) {
        fs_reply_errno(c, EACCES);
        return;
    }
    struct fs_listing *l = fs_listing_new(fs, n);
    c->file = *file;
    c->file.fh = l->number;
    fs_call_keep(c, l, free_listing);
    fs_call_hold_node(c, n);
    c->after = opened;
    pass_ask(c);
}

void fs_releasedir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    (void)id;
    fs_listing_free(fs_opened(fuse_req_userdata(req), file->fh));
    (void)fuse_reply_err(req, 0); /* nobody waits */
}

void fs_fsyncdir(fuse_req_t req, fuse_ino_t id, int data_only,
                 struct fuse_file_info *file)
{
    (void)id;
    (void)data_only;
    (void)file;
    (void)fuse_reply_err(req, 0); /* names are committed when calls return */
}

/* --- replies --- */

/* Of an entry: its key, or that of its group; false: no single one. */
static bool key_of(const struct fs_listing *l, const struct fs_listing_entry *e,
                   struct buf *ret)
{
    enum fs_name_kind kind;
    if (fs_path_resolve(buf_bytes(&l->fs->prefix), buf_bytes(&l->below),
                        bytes_of(fs_listing_name(l, e)), &kind, ret) != ST_OK ||
        kind != FS_NAME_ORDINARY) {
        return false;
    }
    if (e->directory) {
        buf_append_byte(ret, '/');
    }
    return true;
}

/* The node that the entry stands for at present, as LOOKUP would have it; NULL:
 * the answer does not tell.  Both are in the order of the keys. */
static struct fs_node *node_of(struct fs_call *c,
                               const struct kv_range_result *r,
                               const struct fs_listing_entry *e, size_t *item)
{
    bool hidden = false;
    if (!key_of(listing_of(c), e, &c->target.below)) {
        return NULL;
    }
    const struct bytes key = buf_bytes(&c->target.below);
    while (*item < r->items_count &&
           bytes_compare(r->items[*item].key, key) < 0) {
        (*item)++;
    }
    if (*item == r->items_count || !bytes_equal(r->items[*item].key, key) ||
        r->items[*item].group != e->directory) {
        return NULL;
    }
    if (e->directory) {
        return fs_node_of_directory(c->fs, key, &r->items[*item]);
    }
    return fs_listing_decides(r, *item, &hidden) && !hidden
               ? fs_node_of_item(c->fs, &r->items[*item])
               : NULL;
}

static size_t size_of(struct fs_call *c, const char *name)
{
    return c->flags == 0
               ? fuse_add_direntry(c->req, NULL, 0, name, NULL, 0)
               : fuse_add_direntry_plus(c->req, NULL, 0, name, NULL, 0);
}

/* `n`: with its attributes, or NULL.  There is room for it. */
static void add(struct fs_call *c, const char *name, uint64_t number,
                mode_t type, struct fs_node *n)
{
    const size_t need = size_of(c, name);
    struct fuse_entry_param entry = {
        .attr = {.st_ino = number, .st_mode = type}};
    char *to = (char *)buf_extend(&c->data, need);
    c->offset++;
    if (c->flags == 0) {
        (void)fuse_add_direntry(c->req, to, need, name, &entry.attr, c->offset);
        return;
    }
    if (n != NULL) {
        fs_entry_of(c->fs, n, &entry);
        n->lookups++;
        n->seen = true;
    }
    (void)fuse_add_direntry_plus(c->req, to, need, name, &entry, c->offset);
}

/* `present`: an answer that has attributes, or NULL. */
static void reply(struct fs_call *c, const struct kv_range_result *present)
{
    const struct fs_listing *l = listing_of(c);
    const size_t count = DOTS + l->entries_count;
    const struct fs_node *parent =
        fs_node_find(c->fs, true, fs_node_parent_key(c->fs, l->node));
    const uint64_t above = parent != NULL ? parent->id : FUSE_ROOT_ID;
    size_t item = 0;
    buf_clear(&c->data);
    while ((size_t)c->offset < count) {
        const size_t at = (size_t)c->offset;
        const struct fs_listing_entry *e =
            at < DOTS ? NULL : &l->entries[at - DOTS];
        const char *name = e != NULL ? fs_listing_name(l, e)
                           : at == 0 ? "."
                                     : "..";
        if (size_of(c, name) > c->size - c->data.size) {
            break; /* what is not told need not be known */
        }
        if (e == NULL) {
            add(c, name, at == 0 ? l->node->id : above, S_IFDIR, NULL);
            continue;
        }
        struct fs_node *n = present != NULL && at - DOTS >= l->extras_count
                                ? node_of(c, present, e, &item)
                                : NULL;
        add(c, name, e->number,
            e->directory      ? S_IFDIR
            : e->special != 0 ? e->special
                              : S_IFREG,
            n);
    }
    fs_reply_bytes(c, buf_bytes(&c->data));
}

static void got_attributes(struct fs_call *c)
{
    /* Names alone will do. */
    reply(c, fs_call_status(c) == ST_OK ? &c->range.result : NULL);
}

/* Names are those of the pass, attributes the present ones: of as many as fit
 * into the reply. */
static void ask_attributes(struct fs_call *c)
{
    const struct fs_listing *l = listing_of(c);
    const size_t offset = (size_t)c->offset;
    size_t first = offset > DOTS ? offset - DOTS : 0;
    first = first > l->extras_count ? first : l->extras_count;
    size_t last = first;
    size_t size = 0;
    while (last < l->entries_count && size < c->size) {
        size += size_of(c, fs_listing_name(l, &l->entries[last++]));
    }
    if (last == first || !key_of(l, &l->entries[first], &c->target.key)) {
        reply(c, NULL);
        return;
    }
    fs_path_end(buf_bytes(&l->below), &c->target.end);
    struct kv_range_spec *range = fs_call_range(c);
    *range = (struct kv_range_spec){.keys = {.key = buf_bytes(&c->target.key),
                                             .end = buf_bytes(&c->target.end)},
                                    .limit = (int64_t)(last - first) + DOTS,
                                    .count_bounded = true,
                                    .keys_only = true,
                                    .serializable = true,
                                    .grouped = true,
                                    .group_from = (uint32_t)l->below.size};
    fs_call_ask(c, got_attributes);
}

/* --- the names of the pass --- */

static void read_on(struct fs_call *c);

/* The rest of a pass whose moment was compacted is asked of the present. */
static bool asks_again(struct fs_call *c, struct fs_listing *l,
                       void (*next)(struct fs_call *c))
{
    struct kv_range_spec spec = c->range.spec;
    const enum status st = fs_call_status(c);
    if (st == ST_COMPACTED && l->revision != 0) {
        fs_listing_move_on(l);
        read_on(c);
        return true;
    }
    if (st == ST_FUTURE_REVISION && spec.serializable) {
        spec.serializable = false; /* this replica lags behind */
        *fs_call_range(c) = spec;
        fs_call_ask(c, next);
        return true;
    }
    return false;
}

static void ask(struct fs_call *c, struct fs_listing *l,
                void (*next)(struct fs_call *c))
{
    /* What was at a revision does not change. */
    c->range.spec.revision = l->revision;
    c->range.spec.serializable =
        l->revision != 0 || c->fs->options.consistency == FS_SERIALIZABLE;
    fs_call_ask(c, next);
}

static void doubt_resolved(struct fs_call *c)
{
    struct fs_listing *l = listing_of(c);
    if (asks_again(c, l, doubt_resolved)) {
        return;
    }
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    fs_listing_resolve(l, c->range.result.items_count > 0);
    read_on(c);
}

static void ask_doubt(struct fs_call *c, const struct fs_listing_entry *e)
{
    struct fs_listing *l = listing_of(c);
    must(key_of(l, e, &c->target.below)); /* of keys, only files are doubtful */
    buf_append_byte(&c->target.below, '/');
    fs_path_end(buf_bytes(&c->target.below), &c->target.end);
    struct kv_range_spec *range = fs_call_range(c);
    *range = fs_op_group(buf_bytes(&c->target.below), buf_bytes(&c->target.end))
                 .range;
    ask(c, l, doubt_resolved);
}

static void page_found(struct fs_call *c)
{
    struct fs_listing *l = listing_of(c);
    if (asks_again(c, l, page_found)) {
        return;
    }
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    l->revision = l->revision != 0 ? l->revision : fs_call_revision(c);
    fs_listing_take(l, &c->range.result);
    read_on(c);
}

static void ask_page(struct fs_call *c, struct fs_listing *l)
{
    struct kv_range_spec *range = fs_call_range(c);
    fs_listing_question(l, &c->target.key, &c->target.end, range);
    ask(c, l, page_found);
}

static void read_on(struct fs_call *c)
{
    const struct fs *fs = c->fs;
    struct fs_listing *l = listing_of(c);
    const struct fs_listing_entry *doubt = fs_listing_doubt(l);
    const size_t known = DOTS + l->entries_count;
    const size_t left =
        known > (size_t)c->offset ? known - (size_t)c->offset : 0;
    if (doubt != NULL) {
        ask_doubt(c, doubt);
        return;
    }
    const int64_t began_ns = c->deadline_ns - fs->options.timeout_ms * 1000000;
    const bool full = fs->listings_bytes > FS_LISTINGS_BYTES_MAX;
    l->reads_ahead =
        left < FS_LISTING_PAGE ||
        (l->reads_ahead && left < AHEAD && fs->now_ns - began_ns < AHEAD_NS);
    if (!l->ended && l->reads_ahead && !full) {
        ask_page(c, l);
    } else if (!l->ended && left == 0) {
        fs_reply_errno(c, ENOMEM);
    } else if (c->flags != 0) {
        ask_attributes(c);
    } else {
        reply(c, NULL);
    }
}

/* --- READDIR --- */

/* What opening the directory found is what there is. */
static bool is_present(const struct fs_listing *l)
{
    const struct fs *fs = l->fs;
    struct kv_status status;
    kv_status(fs->kv, &status);
    return l->untouched && status.header.revision == l->revision &&
           (status.role == KV_LEADER ||
            fs->options.consistency == FS_SERIALIZABLE) &&
           list_is_empty(&fs->linger->nodes) &&
           !fs_has_pending_below(fs, buf_bytes(&l->below));
}

static void pass_begun(struct fs_call *c)
{
    if (is_removed(listing_of(c))) {
        fs_reply_bytes(c, BYTES_NONE);
    } else {
        read_on(c);
    }
}

static void begin(fuse_req_t req, size_t size, off_t offset,
                  const struct fuse_file_info *file, bool plus)
{
    struct fs_call *c =
        fs_call_begin(fuse_req_userdata(req), req, FS_CALL_READS);
    if (c == NULL) {
        return;
    }
    if (offset < 0) {
        fs_reply_errno(c, EINVAL);
        return;
    }
    c->file = *file;
    c->size = size;
    c->offset = offset;
    c->flags = plus ? 1 : 0;
    struct fs_listing *l = listing_of(c);
    fs_call_hold_node(c, l->node);
    fs_call_locks(c, l->node);
    const bool begins = offset == 0 && !is_present(l);
    l->untouched = false;
    c->after = pass_begun;
    if (begins && !is_removed(l)) {
        pass_ask(c);
    } else {
        pass_begun(c);
    }
}

void fs_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                struct fuse_file_info *file)
{
    (void)id;
    begin(req, size, offset, file, false);
}

void fs_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                    struct fuse_file_info *file)
{
    (void)id;
    begin(req, size, offset, file, true);
}
