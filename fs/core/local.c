#include "fs/core/local.h"

#include "fs/core/target.h"
#include "fs/core/temp_names.h"
#include "fs/core/times.h"
#include "lib/base/hash/crc32c.h"
#include "lib/kv/compare.h"

/* --- finding names that exist only on this mount --- */

static struct fs_node *node_at(struct omap_node *at)
{
    return at != NULL ? container_of(at, struct fs_local, by_key)->node : NULL;
}

struct fs_node *fs_local_find(const struct fs *fs, struct bytes key)
{
    return node_at(omap_find(&fs->local.names, key));
}

struct fs_node *fs_local_next(const struct fs *fs, struct bytes prefix,
                              const struct fs_node *after)
{
    struct omap_node *at = after != NULL ? omap_next(&after->local->by_key)
                                         : omap_from(&fs->local.names, prefix);
    return at != NULL && bytes_starts_with(at->key, prefix) ? node_at(at)
                                                            : NULL;
}

bool fs_local_any_below(const struct fs *fs, struct bytes directory)
{
    return fs_local_next(fs, directory, fs_local_find(fs, directory)) != NULL;
}

bool fs_key_peek(const struct fs *fs, struct bytes key, struct kv_item *ret)
{
    const struct fs_node *n = fs_local_find(fs, key);
    if (n != NULL) {
        *ret = n->local->item;
    }
    return n != NULL ||
           (fs_hold_find(fs, key) == NULL && kv_peek(fs->kv, key, ret));
}

bool fs_key_is_directory(const struct fs *fs, struct bytes key)
{
    scoped_buf below = {.size = 0};
    struct kv_item item;
    buf_append(&below, key);
    buf_append_byte(&below, '/');
    return fs_local_needs(fs, buf_bytes(&below)) ||
           kv_peek(fs->kv, buf_bytes(&below), &item);
}

/* Besides files with temporary names, one more kind is kept out of the store:
 * an empty new file whose name was just renamed to a backup name, while that
 * rename is still uncommitted (local.h). An editor is about to write that
 * file's contents. */
bool fs_local_takes(const struct fs *fs, struct bytes key, uint64_t size)
{
    struct kv_item item;
    if (fs_hold_find(fs, key) != NULL) {
        return size == 0;
    }
    return fs_local_hides(fs, key) ||
           (fs_is_temp_name(fs, key) && !kv_peek(fs->kv, key, &item));
}

/* --- creating, changing and removing local names --- */

static uint64_t cost_of(struct bytes key, uint64_t size)
{
    return sizeof(struct fs_node) + sizeof(struct fs_local) + key.size + size;
}

bool fs_local_fits(const struct fs *fs, struct bytes key, uint64_t size)
{
    const struct fs_node *n = fs_local_find(fs, key);
    const uint64_t old = n != NULL ? n->local->cost : 0;
    const uint64_t new = cost_of(key, size);
    return new <= old || fs->local.bytes - old + new <= fs->options.temp_max;
}

void fs_local_unindex(struct fs *fs, struct fs_node *n)
{
    if (n->local != NULL) {
        omap_remove(&fs->local.names, &n->local->by_key);
        fs->local.bytes -= n->local->cost;
    }
}

void fs_local_index(struct fs *fs, struct fs_node *n)
{
    struct fs_local *l = n->local;
    if (l != NULL) {
        l->by_key.key = l->item.key = fs_node_key(n);
        l->cost = cost_of(l->item.key, l->item.value_size + l->attrs.size);
        (void)omap_insert(&fs->local.names, &l->by_key); /* names are unique */
        fs->local.bytes += l->cost;
        fs_journal_touch(fs, FS_JOURNAL_LOCAL, &l->journal);
        fs_holds_touch(fs);
    }
}

void fs_local_restore(struct fs *fs, struct fs_node *n, struct payload *value,
                      const struct kv_item *item)
{
    struct buf attrs = {.size = 0};
    buf_append(&attrs, item->attrs);
    fs_local_unindex(fs, n);
    if (n->local == NULL) {
        n->local = xcalloc(1, sizeof *n->local);
        n->local->node = fs_node_hold(n);
    }
    struct fs_local *l = n->local;
    payload_drop(l->value);
    buf_fini(&l->attrs);
    l->value = value;
    l->attrs = attrs;
    l->item = *item;
    l->item.value = payload_bytes(value);
    l->item.value_size = l->item.value.size;
    l->item.attrs = buf_bytes(&attrs);
    fs_local_index(fs, n);
    if (n->directory) {
        fs_node_update_directory(
            n, &(struct kv_item){.group = true,
                                 .mtime_ns = n->mtime_ns,
                                 .written_ns = n->written_ns});
    } else {
        fs_node_update(fs, n, &l->item);
    }
}

void fs_local_put(struct fs *fs, struct fs_node *n, struct payload *value,
                  struct bytes attrs)
{
    const int64_t revision = ++fs->local.revision;
    struct kv_item item = n->local != NULL
                              ? n->local->item
                              : (struct kv_item){.create_revision = revision,
                                                 .ino = fs_number_new(fs)};
    if (n->local == NULL || value != n->local->value) {
        item.value_sum = crc32c(0, payload_bytes(value));
    }
    item.mod_revision = revision;
    item.version++;
    item.mtime_ns = fs_clock_next(fs, item.mtime_ns);
    item.attrs = attrs;
    fs_local_restore(fs, n, value, &item);
}

void fs_local_release(struct fs *fs, struct fs_node *n)
{
    struct fs_local *l = n->local;
    list_each (at, &fs->local.holds) {
        struct fs_hold *h = container_of(at, struct fs_hold, link);
        if (h->backup == l->item.ino) {
            /* This local file is the backup that the delayed rename `h`
             * created. Commit the rename now, instead of waiting for an editor
             * to write the original name again: an editor would have done that
             * before removing its backup. */
            fs_hold_schedule(fs, h, fs->now_ns);
        }
    }
    fs_local_unindex(fs, n);
    fs_journal_forget(fs, &l->journal);
    fs_node_set_last_value(fs, n, l->value);
    buf_fini(&l->attrs);
    free(l);
    n->local = NULL;
    fs_node_drop(fs, n);
}

void fs_locals_fini(struct fs *fs)
{
    struct fs_node *n;
    list_each_safe (at, &fs->local.holds) {
        fs_hold_remove(fs, container_of(at, struct fs_hold, link));
    }
    while ((n = fs_local_next(fs, BYTES_NONE, NULL)) != NULL) {
        fs_local_release(fs, n);
    }
    fs_timer_stop(fs, &fs->local.due);
}

void fs_note_lost_mode(struct fs *fs, const struct kv_item *item)
{
    struct fs_record r;
    if (fs_record_read(item->attrs, &r) && r.given != 0) {
        const bool directory = fs_key_is_marker(item->key);
        const uint32_t open = directory ? 0555 : 0444;
        const uint32_t mode = (r.given & FS_GIVEN_MODE) != 0 ? r.mode
                              : directory ? fs->options.directory_mode
                                          : fs->options.file_mode;
        fs->lost_modes |= (mode & open) != open;
    }
}

/* --- delayed renames (struct fs_hold) --- */

struct fs_hold *fs_hold_find(const struct fs *fs, struct bytes key)
{
    list_each (at, &fs->local.holds) {
        struct fs_hold *h = container_of(at, struct fs_hold, link);
        if (bytes_equal(buf_bytes(&h->key), key)) {
            return h;
        }
    }
    return NULL;
}

struct fs_hold *fs_hold_add(struct fs *fs)
{
    struct fs_hold *h = xcalloc(1, sizeof *h);
    list_push(&fs->local.holds, &h->link);
    fs->local.holds_count++;
    fs_holds_touch(fs);
    return h;
}

void fs_hold_remove(struct fs *fs, struct fs_hold *h)
{
    list_remove(&h->link);
    fs->local.holds_count--;
    fs_holds_touch(fs);
    buf_fini(&h->key);
    buf_fini(&h->author);
    free(h);
    /* Run the timer now, because calls may be waiting for this delayed rename
     * to end. */
    fs_timer_set(fs, &fs->local.due, fs->now_ns);
}

void fs_hold_schedule(struct fs *fs, struct fs_hold *h, int64_t due_ns)
{
    h->due_ns = due_ns;
    fs_holds_touch(fs);
    fs_timer_set(fs, &fs->local.due, fs->now_ns);
}

void fs_holds_move(struct fs *fs, struct bytes from, struct bytes to,
                   bool swaps)
{
    list_each (at, &fs->local.holds) {
        struct buf *key = &container_of(at, struct fs_hold, link)->key;
        const bool there = bytes_starts_with(buf_bytes(key), from);
        if (there || (swaps && bytes_starts_with(buf_bytes(key), to))) {
            struct buf moved = {.size = 0};
            buf_append(&moved, there ? to : from);
            buf_append(&moved,
                       bytes_after(buf_bytes(key), (there ? from : to).size));
            buf_fini(key);
            *key = moved;
            fs_holds_touch(fs);
        }
    }
}

/* --- adjusting store requests and results for local names --- */

bool fs_local_hides(const struct fs *fs, struct bytes key)
{
    return !fs_key_is_marker(key) &&
           (fs_local_find(fs, key) != NULL || fs_hold_find(fs, key) != NULL);
}

void fs_local_override(const struct fs *fs, struct bytes key,
                       struct kv_range_result *result)
{
    const struct fs_node *n = fs_local_find(fs, key);
    if (n != NULL) {
        *result = (struct kv_range_result){
            .items = &n->local->item, .items_count = 1, .count = 1};
    } else if (fs_hold_find(fs, key) != NULL) {
        *result = (struct kv_range_result){.count = 0};
    }
}

/* Replaces the compare by one whose result is always `holds`. It compares with
 * -1, which is never a revision. */
static void decide(struct kv_compare *c, bool holds)
{
    *c = (struct kv_compare){.keys = {.key = c->keys.key},
                             .target = KV_COMPARE_CREATE,
                             .result = holds ? KV_COMPARE_NOT_EQUAL
                                             : KV_COMPARE_EQUAL,
                             .number = -1};
}

void fs_hold_translate(const struct fs *fs, struct kv_compare *c)
{
    const struct fs_hold *h = fs_hold_find(fs, c->keys.key);
    if (h != NULL && !compare_holds_absent(c)) {
        decide(c, false);
    } else if (h != NULL) {
        /* Make the compare succeed if the key was deleted, or is unchanged
         * since its rename was delayed. */
        *c = (struct kv_compare){.keys = c->keys,
                                 .target = KV_COMPARE_MOD,
                                 .result = KV_COMPARE_LESS,
                                 .number = h->mod_revision + 1};
    }
}

void fs_local_translate(const struct fs *fs, struct kv_compare *c)
{
    if (!keys_single(&c->keys) || fs_key_is_marker(c->keys.key)) {
        return;
    }
    const struct fs_node *n = fs_local_find(fs, c->keys.key);
    if (n != NULL) {
        decide(c, compare_holds(c, &n->local->item));
    } else {
        fs_hold_translate(fs, c);
    }
}
