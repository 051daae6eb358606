/* LOOKUP, MKDIR and RMDIR of the `%+` directories into which a key component is
 * split if it is too long for a file name.
 *
 * Such a directory has no marker key. It exists while it holds a key or is in
 * the inode table, and a new one is kept like an emptied directory. Not every
 * key with its prefix is in it: keys with shorter names belong to its
 * parent. */

#include <errno.h>

#include "fs/core/path.h"
#include "fs/core/target.h"
#include "fs/notify/empty_dirs.h"
#include "fs/ops/handlers.h"
#include "fs/ops/names.h"

static void request_page(struct fs_call *c, bool serializable);

/* Whether the response has a key that is in the directory. */
static bool is_found(const struct fs_call *c)
{
    const struct kv_range_result *r = &c->range.result;
    for (size_t i = 0; i < r->items_count; i++) {
        struct fs_name name;
        if (fs_path_name(buf_bytes(&c->fs->prefix), buf_bytes(&c->target.below),
                         r->items[i].key, &name)) {
            return true;
        }
    }
    return false;
}

static void on_page(struct fs_call *c)
{
    const struct kv_range_result *r = &c->range.result;
    if (!r->more || is_found(c)) {
        fs_call_continue(c);
        return;
    }
    const struct kv_item *last = &r->items[r->items_count - 1];
    if (last->group) {
        fs_path_end(last->key, &c->data);
    } else {
        buf_clear(&c->data);
        buf_append(&c->data, last->key);
        buf_append_byte(&c->data, 0);
    }
    request_page(c, c->range.spec.serializable);
}

/* Requests a page of keys, starting at the key in c->data. */
static void request_page(struct fs_call *c, bool serializable)
{
    struct kv_range_spec *range = fs_call_range(c);
    *range = fs_op_group(buf_bytes(&c->target.below), buf_bytes(&c->target.end))
                 .range;
    range->keys.key = buf_bytes(&c->data);
    range->limit = FS_LISTING_PAGE;
    range->serializable = serializable;
    fs_call_ask_or_fail(c, on_page);
}

static void search(struct fs_call *c, bool serializable,
                   void (*next)(struct fs_call *c))
{
    fs_call_set_continuation(c, next);
    buf_clear(&c->data);
    buf_append(&c->data, buf_bytes(&c->target.below));
    request_page(c, serializable);
}

static struct fs_node *known(const struct fs_call *c)
{
    return fs_node_find(c->fs, true, buf_bytes(&c->target.below));
}

static void reply_entry(struct fs_call *c)
{
    fs_reply_entry(
        c, fs_node_of_directory(c->fs, buf_bytes(&c->target.below), NULL));
}

static void finish_lookup(struct fs_call *c)
{
    if (is_found(c) || known(c) != NULL) {
        reply_entry(c);
    } else {
        fs_reply_errno(c, ENOENT);
    }
}

void fs_continued_lookup(struct fs_call *c)
{
    search(c, c->fs->options.consistency == FS_SERIALIZABLE, finish_lookup);
}

static void finish_mkdir(struct fs_call *c)
{
    if (is_found(c) || known(c) != NULL) {
        fs_reply_errno(c, EEXIST);
    } else {
        fs_linger_keep(c->fs, buf_bytes(&c->target.below));
        reply_entry(c);
    }
}

void fs_continued_mkdir(struct fs_call *c)
{
    search(c, false, finish_mkdir);
}

static void finish_rmdir(struct fs_call *c)
{
    struct fs_node *n = known(c);
    if (is_found(c)) {
        fs_reply_errno(c, ENOTEMPTY);
        return;
    }
    if (n != NULL) {
        fs_node_end(c->fs, n, FS_NODE_REMOVED);
    }
    fs_reply_errno(c, n == NULL ? ENOENT : 0);
}

void fs_continued_rmdir(struct fs_call *c)
{
    search(c, false, finish_rmdir);
}
