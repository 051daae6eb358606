/* READDIR without OPENDIR.
 *
 * The kernel caches listings and shares them among readers, and any reader may
 * continue at any offset much later. So an offset is the hash of a name, and
 * names are listed in hash order. A `struct pass` is only a cache of one
 * directory's names in hash order. */

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fs/core/listing.h"
#include "fs/core/target.h"
#include "fs/noopen/state.h"
#include "fs/notify/empty_dirs.h"
#include "fs/ops/readdir.h"
#include "lib/base/codec.h"

#define PASSES_MAX 32
/* The directory offset after the last name. */
#define OFFSET_END INT64_MAX

struct position {
    struct omap_node node;
    /* The directory offset, which is the sort key and therefore big-endian. */
    uint8_t offset[8];
    size_t entry; /* index in listing->entries */
};

struct chunk {
    struct chunk *next;
    struct position positions[];
};

struct pass {
    struct list link;
    struct fs_node *directory; /* a counted reference */
    struct fs_listing *listing;
    struct omap order;
    struct chunk *chunks;
    size_t ordered; /* number of listing entries added to `order` */
};

static void pass_free(void *arg)
{
    struct pass *p = arg;
    struct fs *fs = p->listing->fs;
    while (p->chunks != NULL) {
        struct chunk *next = p->chunks->next;
        free(p->chunks);
        p->chunks = next;
    }
    fs->listings_bytes -= p->ordered * sizeof(struct position);
    fs->noopen->passes_count -= list_is_empty(&p->link) ? 0 : 1;
    list_remove(&p->link);
    fs_listing_free(p->listing);
    fs_node_drop(fs, p->directory);
    free(p);
}

static void drop_oldest(struct fs *fs)
{
    pass_free(container_of(fs->noopen->passes.next, struct pass, link));
}

void fs_noopen_drop_passes(struct fs *fs)
{
    while (fs->noopen->passes_count > 0) {
        drop_oldest(fs);
    }
}

static struct pass *pass_of(const struct fs *fs, const struct fs_node *n)
{
    list_each (at, &fs->noopen->passes) {
        struct pass *p = container_of(at, struct pass, link);
        if (p->directory == n) {
            return p;
        }
    }
    return NULL;
}

/* --- sorting names by their hash --- */

static const char *name_at(const struct pass *p, const struct position *at)
{
    return fs_listing_name(p->listing, &p->listing->entries[at->entry]);
}

/* Inserts the entry at the hash of its name, or at the next free offset. If a
 * file and a directory have the same name, the directory is inserted later and
 * hides the file. */
static void insert(struct pass *p, struct position *at)
{
    const char *name = name_at(p, at);
    const uint64_t seed = (uint64_t)p->listing->fs->started_wall_ns;
    uint64_t offset = (hash_bytes(bytes_of(name), seed) >> 2) + FS_DOTS + 1;
    at->node.key = (struct bytes){at->offset, sizeof at->offset};
    for (;; offset++) {
        put_u64_be(at->offset, offset);
        struct omap_node *taken = omap_insert(&p->order, &at->node);
        if (taken == NULL) {
            return;
        }
        struct position *other = container_of(taken, struct position, node);
        if (strcmp(name_at(p, other), name) == 0) {
            other->entry = at->entry;
            return;
        }
    }
}

static void order_new_entries(struct pass *p)
{
    const size_t count = p->listing->entries_count - p->ordered;
    struct chunk *chunk =
        xcalloc(1, sizeof *chunk + count * sizeof chunk->positions[0]);
    chunk->next = p->chunks;
    p->chunks = chunk;
    p->listing->fs->listings_bytes += count * sizeof chunk->positions[0];
    for (size_t i = 0; i < count; i++) {
        chunk->positions[i].entry = p->ordered++;
        insert(p, &chunk->positions[i]);
    }
}

/* --- replying to READDIR --- */

/* Returns false if the entry does not fit in the reply. */
static bool add_entry(struct fs_call *c, const char *name, uint64_t number,
                      mode_t type, off_t next)
{
    const struct fuse_entry_param entry = {
        .attr = {.st_ino = number, .st_mode = type}};
    if (fs_dirent_size(c->req, false, name) > c->size - c->data.size) {
        return false;
    }
    fs_dirent_add(c->req, false, name, &entry, next, &c->data);
    c->offset = next;
    return true;
}

/* Returns the inode number to list for the entry. A put gives a file a new
 * inode (fs-O1), whose number can differ from the one in the listing. */
static uint64_t number_of(struct fs_call *c, const struct fs_listing_entry *e,
                          const char *name)
{
    const struct fs_node *n = NULL;
    if (!e->directory &&
        fs_target_resolve_in(c->fs, &c->other, fs_node_key(c->node), name) ==
            0) {
        n = fs_target_file(c->fs, &c->other);
    }
    return n != NULL && n->link == NULL ? n->id : e->number;
}

static bool add_name(struct fs_call *c, const struct pass *p,
                     struct omap_node *node)
{
    const struct position *at = container_of(node, struct position, node);
    const struct fs_listing_entry *e = &p->listing->entries[at->entry];
    const char *name = name_at(p, at);
    const mode_t type = e->directory      ? S_IFDIR
                        : e->special != 0 ? e->special
                                          : S_IFREG;
    return add_entry(c, name, number_of(c, e, name), type,
                     omap_next(node) != NULL ? (off_t)get_u64_be(at->offset)
                                             : OFFSET_END);
}

static bool add_dots(struct fs_call *c, const struct pass *p)
{
    const struct fs_node *parent =
        fs_node_find(c->fs, true, fs_node_parent_key(c->fs, c->node));
    return (c->offset > 0 || add_entry(c, ".", c->node->id, S_IFDIR, 1)) &&
           (c->offset > 1 ||
            add_entry(c, "..", parent != NULL ? parent->id : FUSE_ROOT_ID,
                      S_IFDIR, p->order.count > 0 ? FS_DOTS : OFFSET_END));
}

/* Replies with the entries after c->offset. The cached listing `p` must be in
 * fs->noopen->passes, and is freed if this reply includes its last entry. */
static void reply(struct fs_call *c, struct pass *p)
{
    uint8_t after[8];
    put_u64_be(after, (uint64_t)c->offset + 1);
    struct omap_node *at =
        omap_from(&p->order, (struct bytes){after, sizeof after});
    buf_clear(&c->data);
    if (add_dots(c, p)) {
        while (at != NULL && add_name(c, p, at)) {
            at = omap_next(at);
        }
    }
    list_remove(&p->link);
    list_push(&c->fs->noopen->passes, &p->link);
    if (at == NULL) {
        pass_free(p);
    }
    fs_reply_bytes(c, buf_bytes(&c->data));
}

/* --- reading the names from the store --- */

/* Adds the entries that are not in the directory's key range, such as empty
 * directories, which are listed until a replay removes them. */
static void add_extras(struct fs_call *c, struct fs_listing *l)
{
    struct fs *fs = c->fs;
    const struct kv_txn_result *r = &c->txn.result;
    const struct bytes below = buf_bytes(&l->below);
    const struct fs_node *n = NULL;
    fs_listing_take_beside(l, r->results + 1, r->results_count - 1);
    if (c->node == fs->root) {
        fs->lacks_root_name = l->entries_count == 0;
    }
    if (c->node == fs->root && fs->options.control_visible) {
        fs_listing_add(l, bytes_of(FS_CONTROL_NAME), FS_CONTROL_ID_FIRST, true);
    }
    while ((n = fs_linger_next_below(fs, below, n)) != NULL) {
        fs_listing_add_empty(l, n);
    }
}

static void finish_pass(struct fs_call *c, struct pass *p)
{
    struct fs *fs = c->fs;
    struct pass *older = pass_of(fs, c->node);
    if (older != NULL) {
        pass_free(older);
    } else if (fs->noopen->passes_count == PASSES_MAX) {
        drop_oldest(fs);
    }
    c->kept = NULL;
    list_push(&fs->noopen->passes, &p->link);
    fs->noopen->passes_count++;
    reply(c, p);
}

static void begin_pass(struct fs_call *c);
static void request_page(struct fs_call *c);

static void on_page(struct fs_call *c)
{
    struct fs *fs = c->fs;
    struct pass *p = c->kept;
    struct fs_listing *l = p->listing;
    if (fs_node_is_gone(c->node) ||
        !bytes_equal(fs_node_key(c->node), buf_bytes(&l->below))) {
        begin_pass(c); /* the directory was removed or renamed meanwhile */
        return;
    }
    if (p->chunks == NULL) {
        add_extras(c, l);
    }
    fs_listing_take(l, &c->txn.result.results[0].range);
    while (fs_listing_doubt(l) != NULL) {
        /* If a directory has the same name as the file, insert() hides the
         * file. */
        fs_listing_resolve(l, false);
    }
    order_new_entries(p);
    while (fs->listings_bytes > FS_LISTINGS_BYTES_MAX &&
           fs->noopen->passes_count > 0) {
        drop_oldest(fs);
    }
    if (l->ended) {
        finish_pass(c, p);
    } else if (fs->listings_bytes > FS_LISTINGS_BYTES_MAX) {
        fs_reply_errno(c, ENOMEM);
    } else {
        if (c->request.canceled == ST_OK) { /* each page gets a new timeout */
            fs_request_start(&c->request,
                             fs->now_ns + fs->options.timeout_ms * 1000000);
        }
        request_page(c);
    }
}

static void request_page(struct fs_call *c)
{
    const struct pass *p = c->kept;
    struct kv_txn_spec *txn = fs_call_txn(c);
    c->success[0] = (struct kv_op){.type = KV_OP_RANGE};
    fs_listing_question(p->listing, &c->target.key, &c->target.end,
                        &c->success[0].range);
    txn->success_count = 1;
    if (p->chunks == NULL) {
        txn->success_count +=
            fs_listing_ask_beside(p->listing, &c->target.below, c->success + 1);
    }
    c->success[0].range.serializable = true;
    fs_call_ask_or_fail(c, on_page);
}

static void begin_pass(struct fs_call *c)
{
    if (fs_node_is_lost(c->node)) {
        fs_node_invalidate(c->fs, c->node);
        fs_reply_errno(c, ESTALE);
    } else if (fs_node_is_gone(c->node)) {
        fs_reply_bytes(c, BYTES_NONE);
    } else {
        struct pass *p = xcalloc(1, sizeof *p);
        list_init(&p->link);
        p->directory = fs_node_hold(c->node);
        p->listing = fs_listing_past(c->fs, fs_node_key(c->node), 0);
        fs_call_keep(c, p, pass_free);
        fs_call_locks(c, c->node);
        request_page(c);
    }
}

void fs_noopen_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                       struct fuse_file_info *file)
{
    (void)file;
    if (fs_control_has(id)) {
        fs_report_list(req, size, offset);
        return;
    }
    struct fs_call *c = fs_call_begin_on(req, FS_CALL_READS, id);
    if (c == NULL || fs_call_fails(c, !c->node->directory ? ENOTDIR
                                      : offset < 0        ? EINVAL
                                                          : 0)) {
        return;
    }
    c->size = size;
    c->offset = offset;
    struct pass *p = offset > 0 ? pass_of(c->fs, c->node) : NULL;
    if (offset == OFFSET_END) {
        fs_reply_bytes(c, BYTES_NONE);
    } else if (p != NULL) {
        reply(c, p);
    } else {
        begin_pass(c);
    }
}
