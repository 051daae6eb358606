#include "cmd/standby/hard_links.h"

#include <stdlib.h>

#include "cmd/common/progress.h"
#include "cmd/standby/batch.h"
#include "lib/base/codec.h"
#include "lib/base/omap.h"

#define FILE_ID_SIZE 16

struct name {
    struct omap_node by_name, by_file;
    int64_t mod_revision;
    bool is_copied;
    uint8_t bytes[]; /* the file's ID, then the name */
};

static struct {
    struct omap by_name, by_file;
    bool is_loaded;
} links;

bool hard_links_has_several(const struct kv_item *item)
{
    return sites.has_records && kv_item_link(item).count > 1;
}

/* --- the index --- */

static void forget(struct omap_node *by_name)
{
    struct name *n = container_of(by_name, struct name, by_name);
    omap_remove(&links.by_name, &n->by_name);
    omap_remove(&links.by_file, &n->by_file);
    free(n);
}

void hard_links_reset(void)
{
    while (links.by_name.count > 0) {
        forget(omap_first(&links.by_name));
    }
    links.is_loaded = true;
}

void hard_links_note(const struct kv_item *item, bool is_deletion)
{
    struct omap_node *old = omap_find(&links.by_name, item->key);
    if (old != NULL) {
        forget(old);
    }
    if (!links.is_loaded || is_deletion || !hard_links_has_several(item)) {
        return;
    }
    const struct kv_link link = kv_item_link(item);
    struct name *n = xcalloc(1, sizeof *n + FILE_ID_SIZE + item->key.size);
    put_u64(n->bytes, (uint64_t)link.since);
    put_u64(n->bytes + 8, link.number);
    memcpy(n->bytes + FILE_ID_SIZE, item->key.data, item->key.size);
    n->by_file.key = (struct bytes){n->bytes, FILE_ID_SIZE + item->key.size};
    n->by_name.key = bytes_after(n->by_file.key, FILE_ID_SIZE);
    n->mod_revision = item->mod_revision;
    (void)omap_insert(&links.by_name, &n->by_name);
    (void)omap_insert(&links.by_file, &n->by_file);
}

bool hard_links_load(int64_t revision)
{
    struct listing l = {.site = SITE_SOURCE, .revision = revision};
    struct kv_item item;
    if (links.is_loaded) {
        return true;
    }
    hard_links_reset();
    while (listing_next(&l, &item)) {
        hard_links_note(&item, false);
    }
    listing_fini(&l);
    links.is_loaded = !l.failed;
    return links.is_loaded;
}

/* --- copying one file --- */

/* The names of one file of the source, and their state at the destination. */
struct file {
    size_t count;
    struct name *names[KV_LINKS_MAX];
    bool exists[KV_LINKS_MAX], is_copy[KV_LINKS_MAX];
    struct kv_link links[KV_LINKS_MAX]; /* count 0: not linked */
};

static void find_names(const struct name *one, struct file *ret)
{
    const struct bytes id = {one->bytes, FILE_ID_SIZE};
    ret->count = 0;
    for (struct omap_node *at = omap_from(&links.by_file, id);
         at != NULL && bytes_starts_with(at->key, id) &&
         ret->count < KV_LINKS_MAX;
         at = omap_next(at)) {
        ret->names[ret->count++] = container_of(at, struct name, by_file);
    }
}

static void read_destination(struct file *f, const struct kv_item *source)
{
    for (size_t i = 0; i < f->count; i++) {
        struct kv_item item;
        Etcdserverpb__RangeResponse *r =
            site_get(SITE_DESTINATION, f->names[i]->by_name.key, 0, false);
        f->exists[i] = r != NULL && site_item_at(SITE_DESTINATION, r, 0, &item);
        f->is_copy[i] = f->exists[i] && batch_is_copy(source, &item);
        f->links[i] = f->exists[i] && hard_links_has_several(&item)
                          ? kv_item_link(&item)
                          : (struct kv_link){0};
        site_free(r);
    }
}

/* Returns how many of the names share the destination's file of name `i`. That
 * is 0 if the name is missing, or if that file has any other name, because it
 * then must not be written. */
static size_t count_reusable(const struct file *f, size_t i)
{
    size_t count = 0;
    if (f->links[i].count == 0) {
        return f->exists[i];
    }
    for (size_t k = 0; k < f->count; k++) {
        count += kv_link_is_same_file(&f->links[i], &f->links[k]);
    }
    return count == f->links[i].count ? count : 0;
}

static void link_name(const struct file *f, size_t from, size_t to,
                      struct kv_item item)
{
    static bool has_warned;
    item.key = f->names[to]->by_name.key;
    if (f->exists[to]) {
        batch_delete(item.key);
    }
    const char *why = batch_link(f->names[from]->by_name.key, item.key);
    if (why != NULL && !has_warned) {
        has_warned = true;
        progress_hide();
        ctl_warn("the destination refuses a hard link, so the names are copied "
                 "as separate files: %s",
                 why);
    }
    if (why != NULL) {
        batch_put(&item, NULL);
    }
}

/* Writes the destination's file that already has the most names, and links the
 * other names to it. */
static void copy_file(struct file *f, struct kv_item item)
{
    size_t best = 0, best_count = 0;
    read_destination(f, &item);
    for (size_t i = 0; i < f->count; i++) {
        const size_t count = count_reusable(f, i);
        best = count > best_count ? i : best;
        best_count = count > best_count ? count : best_count;
        f->names[i]->is_copied = true;
    }
    const struct kv_link *link = best_count > 1 ? &f->links[best] : NULL;
    item.key = f->names[best]->by_name.key;
    if (best_count == 0 || !f->is_copy[best]) {
        batch_put(&item, link);
    }
    for (size_t i = 0; i < f->count; i++) {
        if (i != best &&
            (link == NULL || !kv_link_is_same_file(link, &f->links[i]))) {
            link_name(f, best, i, item);
        }
    }
    batch_commit(false);
}

void hard_links_copy(const struct kv_item *item)
{
    struct omap_node *node = omap_find(&links.by_name, item->key);
    struct file f;
    if (node != NULL && !container_of(node, struct name, by_name)->is_copied) {
        find_names(container_of(node, struct name, by_name), &f);
        copy_file(&f, *item);
    }
}

bool hard_links_copy_all(int64_t revision)
{
    struct file f;
    for (struct omap_node *at = omap_first(&links.by_file); at != NULL;
         at = omap_next(&f.names[f.count - 1]->by_file)) {
        const struct name *newest = container_of(at, struct name, by_file);
        struct kv_item item;
        find_names(newest, &f);
        must(f.count > 0);
        for (size_t i = 0; i < f.count; i++) {
            newest = f.names[i]->mod_revision > newest->mod_revision
                         ? f.names[i]
                         : newest;
        }
        Etcdserverpb__RangeResponse *r =
            site_get(SITE_SOURCE, newest->by_name.key, revision, true);
        const bool is_read =
            r != NULL && site_item_at(SITE_SOURCE, r, 0, &item);
        if (is_read) {
            copy_file(&f, item);
        }
        site_free(r);
        if (!is_read) {
            return false;
        }
    }
    return true;
}
