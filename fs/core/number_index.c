#include "fs/core/number_index.h"

#include <stdlib.h>

#include "fs/core/path.h"
#include "fs/core/target.h"

#define PAGE_KEYS 512

struct entry {
    struct omap_node by_key;
    struct hmap_node by_number;
    uint64_t number;
    uint8_t key[];
};

struct fs_number_index {
    struct fs *fs;
    struct omap by_key;
    struct hmap by_number;
    struct kv_watch watch;
    struct buf next, end; /* the keys that remain to be scanned */
    enum { SCANNING, COMPLETE, UNWATCHED } state;
};

static uint64_t hash_of(uint64_t number)
{
    return hash_u64(number & ~FS_ID_VARIANTS);
}

static void remove_entry(struct fs_number_index *x, struct entry *e)
{
    omap_remove(&x->by_key, &e->by_key);
    hmap_remove(&x->by_number, &e->by_number);
    free(e);
}

/* Makes the entry of one file or directory match the store. */
static void refresh(struct fs_number_index *x, struct bytes key)
{
    struct omap_node *old = omap_find(&x->by_key, key);
    struct kv_item item;
    if (old != NULL) {
        remove_entry(x, container_of(old, struct entry, by_key));
    }
    if (!kv_peek(x->fs->kv, key, &item)) {
        return;
    }
    item.key = key;
    struct entry *e = xcalloc(1, sizeof *e + key.size);
    memcpy(e->key, key.data, key.size);
    e->by_key.key = (struct bytes){e->key, key.size};
    e->number = fs_key_is_marker(key) ? fs_number_of_directory(key, &item)
                                      : fs_number_of(&item);
    (void)omap_insert(&x->by_key, &e->by_key); /* the old entry is gone */
    hmap_insert(&x->by_number, &e->by_number, hash_of(e->number));
}

/* Refreshes the key, and the directories above it that it does not share with
 * `previous`, which has just been refreshed. */
static void refresh_path(struct fs_number_index *x, struct bytes key,
                         struct bytes previous)
{
    refresh(x, key);
    while (--key.size > x->fs->prefix.size) {
        if (fs_key_is_marker(key) && !bytes_starts_with(previous, key)) {
            refresh(x, key);
        }
    }
}

static void on_events(struct kv_watch *watch, const struct kv_event *events,
                      size_t count, struct kv_header header)
{
    (void)header;
    for (size_t i = 0; i < count; i++) {
        refresh_path(container_of(watch, struct fs_number_index, watch),
                     events[i].item.key,
                     i > 0 ? events[i - 1].item.key : BYTES_NONE);
    }
}

static void on_end(struct kv_watch *watch, enum status why,
                   int64_t compact_revision)
{
    (void)why;
    (void)compact_revision;
    container_of(watch, struct fs_number_index, watch)->state = UNWATCHED;
}

static void begin(struct fs *fs)
{
    const struct bytes prefix = buf_bytes(&fs->prefix);
    struct fs_number_index *x = xcalloc(1, sizeof *x);
    fs_number_index_free(fs);
    fs->number_index = x;
    x->fs = fs;
    buf_append(&x->next, prefix);
    fs_path_end(prefix, &x->end);
    x->watch = (struct kv_watch){.keys = {prefix, buf_bytes(&x->end)},
                                 .first = true,
                                 .on_events = on_events,
                                 .on_end = on_end};
    kv_watch(fs->kv, &x->watch);
}

static void page_read(struct fs_call *c)
{
    struct fs_number_index *x = c->fs->number_index;
    const struct kv_range_result *r = &c->range.result;
    /* Index this batch of keys, unless another call has done so meanwhile. */
    if (x->state == SCANNING &&
        bytes_equal(c->range.spec.keys.key, buf_bytes(&x->next))) {
        struct bytes last = BYTES_NONE;
        for (size_t i = 0; i < r->items_count; i++) {
            refresh_path(x, r->items[i].key, last);
            last = r->items[i].key;
        }
        buf_clear(&x->next);
        buf_append(&x->next, last);
        buf_append_byte(&x->next, 0);
        x->state = r->items_count > 0 ? SCANNING : COMPLETE;
    }
    fs_call_continue(c);
}

static bool is_usable(const struct fs_number_index *x)
{
    return x != NULL && x->state != UNWATCHED;
}

bool fs_number_index_grows(struct fs_call *c, fs_step *next)
{
    struct fs *fs = c->fs;
    if (!is_usable(fs->number_index)) {
        begin(fs);
    } else if (fs->number_index->state == COMPLETE) {
        return false;
    }
    buf_clear(&c->target.key);
    buf_append(&c->target.key, buf_bytes(&fs->number_index->next));
    fs_path_end(buf_bytes(&fs->prefix), &c->target.end);
    *fs_call_range(c) = (struct kv_range_spec){
        .keys = {buf_bytes(&c->target.key), buf_bytes(&c->target.end)},
        .limit = PAGE_KEYS,
        .count_bounded = true,
        .keys_only = true,
        .serializable = true};
    fs_call_set_continuation(c, next);
    /* Restart the timeout for each batch of keys, so that it does not limit the
     * whole scan. */
    fs_request_start(&c->request,
                     fs->now_ns + fs->options.timeout_ms * 1000000);
    fs_call_ask_or_fail(c, page_read);
    return true;
}

struct bytes fs_number_index_find(const struct fs *fs, fuse_ino_t id)
{
    const struct fs_number_index *x = fs->number_index;
    struct hmap_node *at =
        is_usable(x) ? hmap_first(&x->by_number, hash_of(id)) : NULL;
    struct bytes variant = BYTES_NONE;
    for (; at != NULL; at = hmap_next(at)) {
        const struct entry *e = container_of(at, struct entry, by_number);
        if (e->number == id) {
            return e->by_key.key;
        }
        /* Accept a number that differs in the bits FS_ID_VARIANTS only once the
         * index is complete, because a key that is not indexed yet may have the
         * exact number. */
        if (x->state == COMPLETE && ((e->number ^ id) & ~FS_ID_VARIANTS) == 0) {
            variant = e->by_key.key;
        }
    }
    return variant;
}

void fs_number_index_free(struct fs *fs)
{
    struct fs_number_index *x = fs->number_index;
    struct omap_node *at;
    if (x == NULL) {
        return;
    }
    if (x->state != UNWATCHED) {
        kv_unwatch(fs->kv, &x->watch);
    }
    while ((at = omap_from(&x->by_key, BYTES_NONE)) != NULL) {
        remove_entry(x, container_of(at, struct entry, by_key));
    }
    hmap_fini(&x->by_number);
    buf_fini(&x->next);
    buf_fini(&x->end);
    free(x);
    fs->number_index = NULL;
}
