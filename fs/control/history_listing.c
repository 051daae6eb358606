/* Directories of .keelfs/at.  Names come in pages, as those of the present do,
 * and so do the attributes of as many as fit into a reply.  at/ itself and log/
 * are open to every name, and list none. */

#include <errno.h>
#include <unistd.h>

#include "fs/control/history.h"
#include "fs/core/access/users.h"
#include "fs/core/attr.h"
#include "fs/core/fh_table.h"
#include "fs/core/listing.h"
#include "fs/core/path.h"
#include "fs/core/target.h"
#include "lib/base/must.h"

#define DOTS 2 /* "." and ".." */

static struct fs_listing *listing_of(const struct fs_call *c)
{
    return fs_opened(c->fs, c->file.fh);
}

static void free_listing(void *listing)
{
    fs_listing_free(listing);
}

static void reply_opened(struct fs_call *c)
{
    struct fs_listing *l = listing_of(c);
    c->kept = NULL; /* the handle has it */
    list_push(&c->fs->listings, &l->link);
    fs_reply_opendir(c, l);
}

static void opened(struct fs_call *c)
{
    const struct kv_txn_result *r = &c->txn.result;
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    struct fs_listing *l = listing_of(c);
    fs_listing_take_beside(l, r->results, r->results_count);
    l->extras_count = l->entries_count;
    reply_opened(c);
}

void fs_past_opendir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_past *what = fs_past_of(fs, id);
    const struct fs_asker who = fs_asker_of(req);
    const int error = what == NULL                          ? ESTALE
                      : !what->directory && !what->top      ? ENOTDIR
                      : !fs_past_allows(fs, id, &who, R_OK) ? EACCES
                                                            : 0;
    if (error != 0) {
        (void)fuse_reply_err(req, error); /* or aborted, here and below */
        return;
    }
    file->fh = 0;
    if (what->top || what->log) {
        (void)fuse_reply_open(req, file);
        return;
    }
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c == NULL) {
        return;
    }
    if (!fs_users_may_list(&who, what->key)) {
        fs_reply_errno(c, EACCES);
        return;
    }
    struct fs_listing *l = fs_listing_past(fs, what->key, what->revision);
    c->inner = true; /* what is beside its keys is the directory's, too */
    c->file = *file;
    c->file.fh = l->number;
    c->file.cache_readdir = 1;
    c->file.keep_cache = fs_past_is_cached(fs);
    fs_call_keep(c, l, free_listing);
    struct kv_txn_spec *txn = fs_call_txn(c);
    txn->success_count = fs_listing_ask_beside(l, &c->target.key, c->success);
    for (size_t i = 0; i < txn->success_count; i++) {
        c->success[i].range.revision = l->revision;
        c->success[i].range.serializable = true;
    }
    if (txn->success_count > 0) {
        fs_call_ask(c, opened);
    } else {
        reply_opened(c);
    }
}

void fs_past_releasedir(fuse_req_t req, fuse_ino_t id,
                        struct fuse_file_info *file)
{
    (void)id;
    fs_listing_free(fs_opened(fuse_req_userdata(req), file->fh));
    (void)fuse_reply_err(req, 0);
}

/* What the entry is. */
static struct fs_past what_of(struct fs_call *c, const struct fs_listing *l,
                              const struct fs_listing_entry *e)
{
    /* A name that is listed is one. */
    must(fs_target_resolve_in(c->fs, &c->target, buf_bytes(&l->below),
                              fs_listing_name(l, e)) == 0);
    return (struct fs_past){
        .directory = e->directory,
        .revision = l->revision,
        .key = buf_bytes(e->directory ? &c->target.below : &c->target.key)};
}

static size_t size_of(const struct fs_call *c, const char *name)
{
    return c->flags == 0
               ? fuse_add_direntry(c->req, NULL, 0, name, NULL, 0)
               : fuse_add_direntry_plus(c->req, NULL, 0, name, NULL, 0);
}

/* The item with that key, in an answer that is in the order of keys. */
static const struct kv_item *item_of(const struct kv_range_result *r,
                                     const struct fs_past *what, size_t *at)
{
    while (r != NULL && *at < r->items_count &&
           bytes_compare(r->items[*at].key, what->key) < 0) {
        (*at)++;
    }
    return r != NULL && *at < r->items_count &&
                   r->items[*at].group == what->directory &&
                   bytes_equal(r->items[*at].key, what->key)
               ? &r->items[*at]
               : NULL;
}

/* With attributes, or none that the kernel may keep. */
static void reply(struct fs_call *c, const struct kv_range_result *r)
{
    const struct fs_listing *l = listing_of(c);
    const struct fs_past here = {.directory = true,
                                 .revision = l->revision,
                                 .key = buf_bytes(&l->below)};
    size_t item_at = 0;
    buf_clear(&c->data);
    while ((size_t)c->offset < DOTS + l->entries_count) {
        const size_t at = (size_t)c->offset;
        const struct fs_listing_entry *e =
            at < DOTS ? NULL : &l->entries[at - DOTS];
        const char *name = e != NULL ? fs_listing_name(l, e)
                           : at == 0 ? "."
                                     : "..";
        struct fuse_entry_param entry = {
            .attr = {.st_mode = S_IFDIR,
                     .st_ino = at == 0 ? fs_past_number(&here) : FUSE_ROOT_ID}};
        const size_t need = size_of(c, name);
        if (need > c->size - c->data.size) {
            break;
        }
        if (e != NULL) {
            const struct fs_past what = what_of(c, l, e);
            const struct kv_item *item = item_of(r, &what, &item_at);
            entry.attr.st_ino = fs_past_number(&what);
            entry.attr.st_mode = e->directory      ? S_IFDIR
                                 : e->special != 0 ? e->special
                                                   : S_IFREG;
            if (item != NULL) {
                fs_attr_of_item(c->fs, item, &entry.attr);
                entry.ino = fs_past_id(c->fs, &what, &entry.attr);
                entry.attr = *fs_past_attr(c->fs, entry.ino);
                entry.generation = FS_GENERATION;
                entry.attr_timeout = fs_past_is_cached(c->fs) ? FS_CACHE_S : 0;
                entry.entry_timeout =
                    fs_names_may_stay(c->fs) ? entry.attr_timeout : 0;
            }
        }
        c->offset++;
        char *to = (char *)buf_extend(&c->data, need);
        if (c->flags == 0) {
            (void)fuse_add_direntry(c->req, to, need, name, &entry.attr,
                                    c->offset);
        } else {
            (void)fuse_add_direntry_plus(c->req, to, need, name, &entry,
                                         c->offset);
        }
    }
    fs_reply_bytes(c, buf_bytes(&c->data));
}

static void got_attributes(struct fs_call *c)
{
    reply(c, fs_call_status(c) == ST_OK ? &c->range.result : NULL);
}

/* Of as many names as fit into the reply. */
static void ask_attributes(struct fs_call *c)
{
    const struct fs_listing *l = listing_of(c);
    size_t first = c->offset > DOTS ? (size_t)c->offset - DOTS : 0;
    first = first > l->extras_count ? first : l->extras_count;
    size_t last = first, size = 0;
    while (last < l->entries_count && size < c->size) {
        size += size_of(c, fs_listing_name(l, &l->entries[last++]));
    }
    if (first >= last) {
        reply(c, NULL);
        return;
    }
    const struct fs_past what = what_of(c, l, &l->entries[first]);
    buf_clear(&c->other.key);
    buf_append(&c->other.key, what.key);
    fs_path_end(buf_bytes(&l->below), &c->other.end);
    struct kv_range_spec *range = fs_call_range(c);
    *range = (struct kv_range_spec){.keys = {.key = buf_bytes(&c->other.key),
                                             .end = buf_bytes(&c->other.end)},
                                    .limit = (int64_t)(last - first) + DOTS,
                                    .count_bounded = true,
                                    .revision = l->revision,
                                    .keys_only = true,
                                    .serializable = true,
                                    .grouped = true,
                                    .group_from = (uint32_t)l->below.size};
    fs_call_ask(c, got_attributes);
}

static void read_on(struct fs_call *c);

static void page_found(struct fs_call *c)
{
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    fs_listing_take(listing_of(c), &c->range.result);
    read_on(c);
}

static void doubt_resolved(struct fs_call *c)
{
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    fs_listing_resolve(listing_of(c), c->range.result.items_count > 0);
    read_on(c);
}

static void read_on(struct fs_call *c)
{
    struct fs_listing *l = listing_of(c);
    const struct fs_listing_entry *doubt = fs_listing_doubt(l);
    const size_t known = DOTS + l->entries_count;
    const bool full = l->fs->listings_bytes > FS_LISTINGS_BYTES_MAX;
    struct kv_range_spec *range;
    if (doubt != NULL) {
        (void)what_of(c, l, doubt); /* a file, and perhaps a directory too */
        range = fs_call_range(c);
        *range =
            fs_op_group(buf_bytes(&c->target.below), buf_bytes(&c->target.end))
                .range;
        range->revision = l->revision;
        range->serializable = true;
        fs_call_ask(c, doubt_resolved);
    } else if (!l->ended && !full &&
               (size_t)c->offset + FS_LISTING_PAGE > known) {
        range = fs_call_range(c);
        fs_listing_question(l, &c->other.key, &c->other.end, range);
        range->serializable = true;
        fs_call_ask(c, page_found);
    } else if (!l->ended && (size_t)c->offset >= known) {
        fs_reply_errno(c, ENOMEM);
    } else if (c->flags != 0) {
        ask_attributes(c);
    } else {
        reply(c, NULL);
    }
}

static void begin(fuse_req_t req, size_t size, off_t offset,
                  const struct fuse_file_info *file, bool plus)
{
    if (file->fh == 0) {
        (void)fuse_reply_buf(req, NULL, 0);
        return;
    }
    struct fs_call *c =
        fs_call_begin(fuse_req_userdata(req), req, FS_CALL_READS);
    if (c != NULL) {
        c->file = *file;
        c->size = size;
        c->offset = offset;
        c->flags = plus ? 1 : 0;
        read_on(c);
    }
}

void fs_past_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                     struct fuse_file_info *file)
{
    (void)id;
    begin(req, size, offset, file, false);
}

void fs_past_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size,
                         off_t offset, struct fuse_file_info *file)
{
    (void)id;
    begin(req, size, offset, file, true);
}
