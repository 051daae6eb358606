/* OPENDIR, READDIR, READDIRPLUS and RELEASEDIR.
 *
 * A pass over the directory begins with a READDIR at offset 0, which shows the
 * present.  Offsets are places among ".", ".." and the names of the pass; an
 * entry carries that of what follows it.  A directory that has been removed has
 * no entries, not even those two.
 *
 * A listing without a node is of a past revision: it has one pass, which ends
 * with an error when that revision is compacted.
 */

#include "fs/ops/readdir.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "fs/core/attr.h"
#include "fs/core/attr_replies.h"
#include "fs/core/fh_table.h"
#include "fs/core/local.h"
#include "fs/core/quorum.h"
#include "fs/core/shares.h"
#include "fs/core/target.h"
#include "fs/core/unlinking.h"
#include "fs/notify/empty_dirs.h"
#include "fs/ops/getattr.h"
#include "fs/ops/handlers.h"
#include "fs/ops/names.h"
#include "lib/base/must.h"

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

/* Its local files, unless a directory has the name. */
static void add_local(struct fs *fs, struct fs_listing *l)
{
    const struct bytes below = buf_bytes(&l->below);
    const struct fs_node *n = NULL;
    while ((n = fs_local_next(fs, below, n)) != NULL) {
        const struct bytes key = fs_node_key(n);
        struct fs_name name;
        if (!n->directory &&
            fs_path_name(buf_bytes(&fs->prefix), below, key, &name) &&
            !name.more && name.covered == key.size &&
            !fs_key_is_directory(fs, key)) {
            fs_listing_add(l, fs_name_bytes(&name), n->id, false);
            l->entries[l->entries_count - 1].special = n->special;
        }
    }
}

/* Directories whose last key has gone, and that somebody holds. */
static void add_empty(struct fs *fs, struct fs_listing *l)
{
    const struct bytes below = buf_bytes(&l->below);
    const struct fs_node *n = NULL;
    while ((n = fs_linger_next_below(fs, below, n)) != NULL) {
        if (fs_linger_is_listed(fs, n)) {
            fs_listing_add_empty(l, n);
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
    add_local(c->fs, l);
    add_empty(c->fs, l);
    fs_listing_end_extras(l);
}

static bool is_there_without_keys(const struct fs *fs, const struct fs_node *n)
{
    return n == fs->root || n->state == FS_NODE_EMPTY ||
           fs_directory_is_virtual(fs, n) ||
           fs_has_pending_below(fs, fs_node_key(n));
}

static bool is_removed(const struct fs_listing *l)
{
    const struct fs_node *n = l->node;
    return !l->there || fs_node_is_removed(n);
}

static void pass_ask(struct fs_call *c);

static void pass_found(struct fs_call *c)
{
    struct fs_listing *l = listing_of(c);
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    if (!fs_node_is_gone(c->node) &&
        !bytes_equal(fs_node_key(c->node), buf_bytes(&l->below))) {
        pass_ask(c); /* the directory was renamed meanwhile */
        return;
    }
    const struct kv_range_result *first = &c->txn.result.results[0].range;
    l->revision = fs_call_revision(c);
    l->there = first->items_count > 0 || is_there_without_keys(c->fs, c->node);
    add_extras(c, l);
    fs_listing_take(l, first);
    fs_call_continue(c);
}

/* Whether the first READDIR can use the names that OPENDIR has read, provided
 * that the store's revision has not changed. */
static bool can_reuse_names(const struct fs *fs)
{
    return !fs->options.plain_keys &&
           (fs->options.consistency == FS_SERIALIZABLE ||
            fs_status(fs).role == KV_LEADER);
}

static void opened(struct fs_call *c);

/* Begins a pass, and then runs the continuation. */
static void pass_ask(struct fs_call *c)
{
    struct fs *fs = c->fs;
    struct fs_listing *l = listing_of(c);
    struct kv_txn_spec *txn = fs_call_txn(c);
    fs_listing_begin(l);
    fs_listing_question(l, &c->target.key, &c->target.end,
                        &c->success[0].range);
    if (c->continuation == opened && !can_reuse_names(fs)) {
        /* One key proves that the directory exists. */
        c->success[0].range.limit = 1;
    }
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

void fs_opendir_begin(struct fs_call *c, struct fs_listing *l,
                      const struct fuse_file_info *file)
{
    c->file = *file;
    c->file.fh = l->number;
    must(l->counted == 0);
    l->uid = c->who.uid;
    fs_call_keep(c, l, free_listing);
}

void fs_opendir_end(struct fs_call *c)
{
    struct fs_listing *l = listing_of(c);
    list_push(&c->fs->listings, &l->link);
    c->kept = NULL; /* it is the kernel's from now on */
    fs_reply_opendir(c, l);
}

static void opened(struct fs_call *c)
{
    struct fs_listing *l = listing_of(c);
    if (fs_node_is_gone(c->node) || !l->there) {
        fs_reply_errno(c, ESTALE); /* the kernel walks again */
        return;
    }
    if (c->fs->options.consistency == FS_LINEARIZABLE &&
        !fs_may(c->fs, c->node, &c->who, R_OK)) {
        fs_reply_errno(c, EACCES); /* its mode has just changed (fs-O9) */
        return;
    }
    l->untouched = true;
    fs_opendir_end(c);
}

/* The first READDIR asks again. */
static bool open_unlisted(struct fs_call *c)
{
    listing_of(c)->there = true;
    fs_opendir_end(c);
    return true;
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
    if (n == NULL || fs_node_is_gone(n) || !n->directory) {
        fs_reply_errno(c, n == NULL || fs_node_is_gone(n) ? ESTALE : ENOTDIR);
        return;
    }
    if (!fs_may(fs, n, &who, R_OK)) {
        fs_reply_errno(c, EACCES);
        return;
    }
    fs_opendir_begin(c, fs_listing_new(fs, n), file);
    fs_call_hold_node(c, n);
    fs_call_set_continuation(c, opened);
    /* As df opens it.  opendir(3) must fail: many of its callers take a failed
     * readdir(3) for the end of the directory. */
    if (n == fs->root && (file->flags & O_DIRECTORY) == 0) {
        fs_call_hurry(c, open_unlisted);
    }
    pass_ask(c);
}

void fs_releasedir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    (void)id;
    fs_listing_free(fs_opened(fuse_req_userdata(req), file->fh));
    (void)fs_send_err(req, 0); /* nobody waits */
}

void fs_fsyncdir(fuse_req_t req, fuse_ino_t id, int data_only,
                 struct fuse_file_info *file)
{
    (void)id;
    (void)data_only;
    (void)file;
    (void)fs_send_err(req, 0); /* names are committed when calls return */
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

/* The item that the entry stands for, as LOOKUP would have it; NULL: the answer
 * does not tell.  Both are in the order of the keys. */
static const struct kv_item *item_of(struct fs_call *c,
                                     const struct kv_range_result *r,
                                     const struct fs_listing_entry *e,
                                     size_t *item)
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
    return e->directory || (fs_listing_decides(r, *item, &hidden) && !hidden)
               ? &r->items[*item]
               : NULL;
}

static void describe_present(struct fs_call *c, const struct fs_listing *l,
                             const struct fs_listing_entry *e,
                             const struct kv_item *item,
                             struct fuse_entry_param *ret)
{
    struct fs_node *n = item == NULL || fs_local_hides(c->fs, item->key) ? NULL
                        : item->group
                            ? fs_node_of_directory(c->fs, item->key, item)
                            : fs_node_of_item(c->fs, item);
    ret->attr.st_ino = e != NULL ? e->number : l->node->id;
    if (n != NULL) {
        fs_unlinking_guard(c->fs, n);
        if (!list_is_empty(&n->handles)) {
            fs_attr_replies_add(c->fs, n, c->who.thread);
        }
        fs_entry_of(c->fs, n, c->who.thread, ret);
        fs_node_add_lookup(c->fs, n);
        n->seen = true;
    }
}

/* The kernel would move the directories that it knows into the alias, and keep
 * second names for the files: see fs_replay_prune(). */
static void describe_in_alias(struct fs_call *c, const struct fs_listing *l,
                              const struct fs_listing_entry *e,
                              const struct kv_item *item,
                              struct fuse_entry_param *ret)
{
    (void)item;
    describe_present(c, l, e, NULL, ret);
}

size_t fs_dirent_size(fuse_req_t req, bool plus, const char *name)
{
    return plus ? fuse_add_direntry_plus(req, NULL, 0, name, NULL, 0)
                : fuse_add_direntry(req, NULL, 0, name, NULL, 0);
}

void fs_dirent_add(fuse_req_t req, bool plus, const char *name,
                   const struct fuse_entry_param *entry, off_t next,
                   struct buf *to)
{
    const size_t size = fs_dirent_size(req, plus, name);
    char *room = (char *)buf_extend(to, size);
    if (plus) {
        (void)fuse_add_direntry_plus(req, room, size, name, entry, next);
    } else {
        (void)fuse_add_direntry(req, room, size, name, &entry->attr, next);
    }
}

static size_t size_of(struct fs_call *c, const char *name)
{
    return fs_dirent_size(c->req, c->flags != 0, name);
}

/* `r`: an answer that has attributes, or NULL. */
static void reply(struct fs_call *c, const struct kv_range_result *r)
{
    const struct fs_listing *l = listing_of(c);
    const size_t count = FS_DOTS + l->entries_count;
    const struct fs_node *parent =
        l->node == NULL
            ? NULL
            : fs_node_find(c->fs, true, fs_node_parent_key(c->fs, l->node));
    const uint64_t above = parent != NULL ? parent->id : FUSE_ROOT_ID;
    size_t item = 0;
    buf_clear(&c->data);
    while ((size_t)c->offset < count) {
        const size_t at = (size_t)c->offset;
        const struct fs_listing_entry *e =
            at < FS_DOTS ? NULL : &l->entries[at - FS_DOTS];
        const char *name = e != NULL ? fs_listing_name(l, e)
                           : at == 0 ? "."
                                     : "..";
        if (size_of(c, name) > c->size - c->data.size) {
            break; /* what is not told need not be known */
        }
        struct fuse_entry_param entry = {
            .attr = {.st_ino = above,
                     .st_mode = e == NULL || e->directory ? S_IFDIR
                                : e->special != 0         ? e->special
                                                          : S_IFREG}};
        const bool paged = e != NULL && at - FS_DOTS >= l->extras_count;
        if (at != 1) {
            l->describe(c, l, e,
                        r != NULL && paged ? item_of(c, r, e, &item) : NULL,
                        &entry);
        }
        fs_dirent_add(c->req, c->flags != 0, name, &entry, ++c->offset,
                      &c->data);
    }
    fs_reply_bytes(c, buf_bytes(&c->data));
}

static void got_attributes(struct fs_call *c)
{
    /* Names alone will do. */
    reply(c, fs_call_status(c) == ST_OK ? &c->range.result : NULL);
}

/* Names are those of the pass, attributes the present ones unless the listing
 * is of the past: of as many as fit into the reply. */
static void ask_attributes(struct fs_call *c)
{
    const struct fs_listing *l = listing_of(c);
    const size_t offset = (size_t)c->offset;
    size_t first = offset > FS_DOTS ? offset - FS_DOTS : 0;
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
    *range =
        (struct kv_range_spec){.keys = {.key = buf_bytes(&c->target.key),
                                        .end = buf_bytes(&c->target.end)},
                               .limit = (int64_t)(last - first) + FS_DOTS,
                               .count_bounded = true,
                               .revision = l->node == NULL ? l->revision : 0,
                               .keys_only = true,
                               .serializable = true,
                               .grouped = true,
                               .group_from = (uint32_t)l->below.size};
    fs_call_ask(c, got_attributes);
}

/* --- the names of the pass --- */

static void read_on(struct fs_call *c);

/* False: the call has ended, or asks again.  The rest of a pass whose moment
 * was compacted is asked of the present. */
static bool is_answered(struct fs_call *c, struct fs_listing *l,
                        void (*next)(struct fs_call *c))
{
    struct kv_range_spec spec = c->range.spec;
    const enum status st = fs_call_status(c);
    if (st == ST_COMPACTED && l->revision != 0 && l->node != NULL) {
        fs_listing_move_on(l);
        read_on(c);
    } else if (st == ST_FUTURE_REVISION && spec.serializable &&
               l->node != NULL) {
        spec.serializable = false; /* this replica lags behind */
        *fs_call_range(c) = spec;
        fs_call_ask(c, next);
    } else if (st != ST_OK) {
        fs_reply_status(c, st);
    }
    return st == ST_OK;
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
    if (is_answered(c, l, doubt_resolved)) {
        fs_listing_resolve(l, c->range.result.items_count > 0);
        read_on(c);
    }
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
    if (is_answered(c, l, page_found)) {
        l->revision = l->revision != 0 ? l->revision : fs_call_revision(c);
        fs_listing_take(l, &c->range.result);
        read_on(c);
    }
}

static void ask_page(struct fs_call *c, struct fs_listing *l)
{
    struct kv_range_spec *range = fs_call_range(c);
    fs_listing_question(l, &c->target.key, &c->target.end, range);
    ask(c, l, page_found);
}

static void read_on(struct fs_call *c)
{
    struct fs *fs = c->fs;
    struct fs_listing *l = listing_of(c);
    const struct fs_listing_entry *doubt = fs_listing_doubt(l);
    const size_t known = FS_DOTS + l->entries_count;
    const size_t left =
        known > (size_t)c->offset ? known - (size_t)c->offset : 0;
    if (doubt != NULL) {
        ask_doubt(c, doubt);
        return;
    }
    const int64_t began_ns =
        c->request.deadline_ns - fs->options.timeout_ms * 1000000;
    const bool full = !fs_share_has_room(fs, FS_POOL_LISTINGS, l->uid, 0);
    l->reads_ahead =
        left < FS_LISTING_PAGE ||
        (l->reads_ahead && left < AHEAD && fs->now_ns - began_ns < AHEAD_NS);
    if (!l->ended && l->reads_ahead && !full) {
        ask_page(c, l);
    } else if (!l->ended && left == 0) {
        (void)fs_share_admits(fs, FS_POOL_LISTINGS, l->uid, 0); /* counts it */
        fs_reply_errno(c, ENOMEM);
    } else if (c->flags != 0) {
        ask_attributes(c);
    } else {
        reply(c, NULL);
    }
}

/* --- READDIR --- */

/* Directories without keys come and go without a revision. */
static bool shows_empty(const struct fs_listing *l)
{
    return l->node->state == FS_NODE_EMPTY ||
           fs_linger_next_below(l->fs, buf_bytes(&l->below), NULL) != NULL;
}

/* What opening the directory found is what there is. */
static bool is_present(const struct fs_listing *l)
{
    const struct fs *fs = l->fs;
    struct kv_status status;
    kv_status(fs->kv, &status);
    return l->untouched && status.header.revision == l->revision &&
           can_reuse_names(fs) && !shows_empty(l) &&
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

void fs_list(fuse_req_t req, size_t size, off_t offset,
             const struct fuse_file_info *file, bool plus,
             fs_listing_describe *describe)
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
    l->describe = describe;
    if (l->node == NULL) {
        read_on(c);
        return;
    }
    if (l->revision == FS_LISTING_LOST && offset > 0) {
        fs_reply_errno(c, EIO);
        return;
    }
    fs_call_hold_node(c, l->node);
    fs_call_locks(c, l->node);
    const bool begins = (offset == 0 && !is_present(l)) || l->revision == 0;
    l->untouched = false;
    if (begins && !is_removed(l)) {
        fs_call_set_continuation(c, pass_begun);
        pass_ask(c);
    } else {
        pass_begun(c);
    }
}

void fs_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                struct fuse_file_info *file)
{
    (void)id;
    fs_list(req, size, offset, file, false, describe_present);
}

void fs_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                    struct fuse_file_info *file)
{
    const struct fs_node *n = fs_node_of(fuse_req_userdata(req), id);
    fs_list(req, size, offset, file, true,
            n != NULL && n->id != id ? describe_in_alias : describe_present);
}
