#include "fs/core/access/closed.h"

#include <stdlib.h>
#include <string.h>

#include "fs/authentication.h"
#include "fs/core/access/role_paths.h"
#include "fs/core/cache_policy.h"
#include "fs/core/path.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"
#include "lib/kv/auth.h"
#include "lib/kv/registry.h"

/* Limits what a user can add to the log and the status by walking the tree. */
#define REFUSALS_MAX 16

struct refusal {
    struct buf key;
    /* For the keys of roles, `key` is the directory that closes them. */
    enum refusal_kind {
        REFUSED_FILE,
        REFUSED_DIRECTORY,
        REFUSED_ROLE_KEY
    } kind;
};

struct fs_closed {
    struct refusal refusals[REFUSALS_MAX];
    size_t count;
    size_t logged; /* so many of the first ones */
    /* What the kernel's cached modes show. A previous process may have set
     * them. */
    enum shown {
        SHOWN_UNKNOWN,
        SHOWN_OPEN,
        SHOWN_ROLE_KEYS_CLOSED, /* and no entries */
        SHOWN_CLOSED
    } shown;
};

void fs_closed_init(struct fs *fs)
{
    fs->closed = xcalloc(1, sizeof *fs->closed);
}

void fs_closed_free(struct fs *fs)
{
    for (size_t i = 0; i < fs->closed->count; i++) {
        buf_fini(&fs->closed->refusals[i].key);
    }
    free(fs->closed);
}

/* --- the rule --- */

/* The mode of the store's root does not count, because `rsync -a` and `tar` set
 * it in passing. */
static bool has_opened_prefix(const struct fs *fs)
{
    return fs->prefix.size > 1 && fs->root != NULL &&
           (fs->root->record.given & FS_GIVEN_MODE) != 0;
}

void fs_assume_authentication(struct fs *fs, bool is_on)
{
    fs->options.assumes_auth = is_on;
}

static bool has_authentication(const struct fs *fs)
{
    struct auth_facts facts = {.enabled = fs->options.assumes_auth};
    if (!facts.enabled && fs->options.auth != NULL) {
        auth_facts(fs->options.auth, BYTES_NONE, &facts);
    }
    /* Stock etcd cannot store the mode that would open an entry. */
    return facts.enabled && !fs->plain;
}

static bool closes_entries(const struct fs *fs)
{
    return has_authentication(fs) && !has_opened_prefix(fs);
}

static bool closes_role_keys(const struct fs *fs)
{
    return fs_options_may_close(&fs->options, false) && has_authentication(fs);
}

/* Returns the directory in the mount's root or in %root that is the key or
 * holds it. The result is empty if there is none. */
static struct bytes top_directory(const struct fs *fs, struct bytes key)
{
    const struct bytes prefix = buf_bytes(&fs->prefix);
    const size_t from = bytes_starts_with(key, prefix) ? prefix.size : 0;
    const uint8_t *slash =
        key.size > from ? memchr(key.data + from, '/', key.size - from) : NULL;
    return (struct bytes){key.data,
                          slash != NULL ? (size_t)(slash - key.data) + 1 : 0};
}

/* Whether the key is a registry or lies in one now. */
static bool is_in_registry(const struct fs *fs, struct bytes key)
{
    if (fs->prefix.size > 1 && fs->root != NULL &&
        record_is_registry(&fs->root->record)) {
        return true;
    }
    const struct bytes top = top_directory(fs, key);
    if (top.size == 0) {
        return false;
    }
    const struct fs_node *n = fs_node_find(fs, true, top);
    struct kv_item item;
    return n != NULL ? record_is_registry(&n->record)
                     : kv_peek(fs->kv, top, &item) && item_is_registry(&item);
}

static bool has_default_mode(const struct fs *fs, const struct fs_node *n)
{
    return (n->record.given & FS_GIVEN_MODE) == 0 &&
           fs_options_may_close(&fs->options, n->directory);
}

/* Whether the key's place closes a node that has the default mode. */
static bool place_closes(const struct fs *fs, const struct fs_node *n,
                         struct bytes key, enum fs_tense tense)
{
    const struct bytes top = top_directory(fs, key);
    if (n->directory) {
        return top.size > 0 && top.size == key.size &&
               (tense == FS_PAST || !is_in_registry(fs, key));
    }
    return is_in_registry(fs, key) || (top.size == 0 && key.size > 0);
}

bool fs_is_closed_at(const struct fs *fs, const struct fs_node *n,
                     struct bytes key, enum fs_tense tense)
{
    return has_default_mode(fs, n) && closes_entries(fs) &&
           place_closes(fs, n, key, tense);
}

bool fs_is_closed(const struct fs *fs, const struct fs_node *n)
{
    return n != NULL && fs_is_closed_at(fs, n, fs_node_key(n), FS_PRESENT);
}

bool fs_closed_bars_move(const struct fs *fs, const struct fs_node *n)
{
    return fs_is_closed(fs, n) ||
           (n != NULL && n->directory && closes_entries(fs) &&
            fs_options_may_close(&fs->options, false) &&
            is_in_registry(fs, fs_node_key(n)));
}

/* Whether some mark of a directory would close the node. */
static bool may_be_role_key(const struct fs_node *n)
{
    return !n->directory && ((n->record.given & FS_GIVEN_MODE) == 0 ||
                             role_mark_of(&n->record) == ROLE_MARK_KEY);
}

bool fs_is_closed_role_key(const struct fs *fs, const struct fs_node *n,
                           struct bytes key)
{
    if (!may_be_role_key(n) || !closes_role_keys(fs)) {
        return false;
    }
    const struct role_path path = fs_role_path(fs, key);
    return role_path_closes_file(&path, &n->record);
}

bool fs_move_opens_role_keys(const struct fs *fs, const struct fs_node *n,
                             const struct fs_node *to)
{
    if (n == NULL || !closes_role_keys(fs)) {
        return false;
    }
    struct role_path after = fs_role_path(fs, fs_node_key(to));
    if (!n->directory) {
        return fs_is_closed_role_key(fs, n, fs_node_key(n)) &&
               !role_path_closes_file(&after, &n->record);
    }
    const struct role_path before = fs_role_path(fs, fs_node_key(n));
    role_path_enter(&after, 0, &n->record);
    /* A directory for one group is meant to open its keys to that group, and an
     * entry of the root is closed if it has no mode. */
    after.is_restricted = false;
    const bool becomes_closed_entry =
        to == fs->root && has_default_mode(fs, n) && closes_entries(fs);
    const bool loses_choice =
        before.mark == ROLE_MARK_CLOSED && after.mark != ROLE_MARK_CLOSED;
    return role_path_closes(&before) && !becomes_closed_entry &&
           (!role_path_closes(&after) || loses_choice);
}

/* --- the kernel's cached modes --- */

void fs_closed_marker_changed(struct fs *fs, const struct kv_item *marker)
{
    struct fs_record record;
    if (!fs_may_cache_attributes(fs) ||
        !fs_record_read(marker->attrs, &record)) {
        return;
    }
    record.given = 0; /* the mode that ends a registry changes its files too */
    if (!record_is_registry(&record) && !closes_role_keys(fs)) {
        return;
    }
    for (struct fs_node *n = fs_node_first_below(fs, false, marker->key);
         n != NULL; n = fs_node_next_below(n, marker->key)) {
        if (may_be_role_key(n)) {
            fs_node_invalidate(fs, n);
        }
    }
}

void fs_closed_follow(struct fs *fs)
{
    if (!fs_may_cache_attributes(fs) || fs->mount_point == NULL) {
        return;
    }
    const enum shown now = closes_entries(fs)       ? SHOWN_CLOSED
                           : has_authentication(fs) ? SHOWN_ROLE_KEYS_CLOSED
                                                    : SHOWN_OPEN;
    if (fs->closed->shown == now) {
        return;
    }
    const bool may_differ =
        now != SHOWN_OPEN || fs->closed->shown != SHOWN_UNKNOWN;
    fs->closed->shown = now;
    for (struct omap_node *at = omap_first(&fs->nodes_by_key);
         at != NULL && may_differ; at = omap_next(at)) {
        const struct fs_node *n = container_of(at, struct fs_node, by_key);
        if (may_be_role_key(n) ||
            (has_default_mode(fs, n) &&
             place_closes(fs, n, fs_node_key(n), FS_PRESENT))) {
            fs_node_invalidate(fs, n);
        }
    }
}

/* --- refusals --- */

static void add_refusal(struct fs_closed *all, enum refusal_kind kind,
                        struct bytes key)
{
    for (size_t i = 0; i < all->count; i++) {
        if (all->refusals[i].kind == kind &&
            bytes_equal(buf_bytes(&all->refusals[i].key), key)) {
            return;
        }
    }
    if (all->count < REFUSALS_MAX) {
        struct refusal *r = &all->refusals[all->count++];
        *r = (struct refusal){.kind = kind};
        buf_append(&r->key, key);
    }
}

void fs_closed_note_refusal(const struct fs *fs, const struct fs_node *n)
{
    const struct bytes key = fs_node_key(n);
    if (fs_is_closed(fs, n)) {
        add_refusal(fs->closed, n->directory ? REFUSED_DIRECTORY : REFUSED_FILE,
                    key);
    } else if (fs_is_closed_role_key(fs, n, key)) {
        const size_t size = fs_role_path(fs, key).marked_size;
        if (size > 0) { /* else its directory has been deleted */
            add_refusal(fs->closed, REFUSED_ROLE_KEY,
                        (struct bytes){key.data, size});
        }
    }
}

void fs_closed_note_getattr(fuse_req_t req, const struct fs_node *n)
{
    const struct fs *fs = fuse_req_userdata(req);
    const uid_t uid = fuse_req_ctx(req)->uid;
    if ((fs->kernel_checks || fs->options.no_open) && uid != 0 &&
        uid != fs->options.uid) {
        fs_closed_note_refusal(fs, n);
    }
}

/* Appends "KEY: COMMAND PATH". */
static void describe(const struct fs *fs, const struct refusal *r,
                     struct buf *to)
{
    static const char *const remedies[] = {
        [REFUSED_FILE] = FS_CLOSED_REMEDY "644 ",
        [REFUSED_DIRECTORY] = FS_CLOSED_REMEDY "755 ",
        [REFUSED_ROLE_KEY] =
            FS_ROLE_KEYS_REMEDY "-n " ROLE_KEYS_NAME " -v " ROLE_KEYS_OPEN " "};
    const struct bytes key = buf_bytes(&r->key);
    const bool is_file = r->kind == REFUSED_FILE;
    scoped_buf path = {0}, word = {0};
    buf_printf(&path, "%s/", fs->mount_point != NULL ? fs->mount_point : ".");
    (void)fs_path_of(buf_bytes(&fs->prefix), key, is_file, &path);
    buf_puts(&path,
             is_file || bytes_equal(key, buf_bytes(&fs->prefix)) ? "" : "/");
    quote_shell_word(&word, buf_text(&path));
    quote_put(to, key, QUOTE_LINE);
    buf_puts(to, remedies[r->kind]);
    quote_put(to, buf_bytes(&word), QUOTE_LINE);
}

bool fs_take_closed_refusal(struct fs *fs, struct buf *to)
{
    struct fs_closed *all = fs->closed;
    if (all->logged == all->count) {
        return false;
    }
    describe(fs, &all->refusals[all->logged++], to);
    return true;
}

static bool is_still_closed(const struct fs *fs, const struct refusal *r)
{
    struct kv_item item;
    struct fs_node n = {.directory = r->kind != REFUSED_FILE};
    if (!kv_peek(fs->kv, buf_bytes(&r->key), &item)) {
        return false;
    }
    if (r->kind == REFUSED_ROLE_KEY) {
        const struct role_path path = fs_role_path(fs, buf_bytes(&r->key));
        return closes_role_keys(fs) && role_path_closes(&path);
    }
    fs_record_of_item(&item, &n.record);
    return fs_is_closed_at(fs, &n, buf_bytes(&r->key), FS_PRESENT);
}

/* An entry that has been opened or deleted makes room for another. */
void fs_closed_describe(const struct fs *fs, struct buf *to)
{
    struct fs_closed *all = fs->closed;
    for (size_t i = 0; i < all->logged;) {
        struct refusal *r = &all->refusals[i];
        if (is_still_closed(fs, r)) {
            buf_puts(to, FS_CLOSED_FIELD);
            describe(fs, r, to);
            buf_puts(to, "\n");
            i++;
        } else {
            buf_fini(&r->key);
            all->logged--;
            memmove(r, r + 1, (--all->count - i) * sizeof *r);
        }
    }
}
