/* Handles that have the same users form a bucket, and each bucket has an entry
 * for each of those users and their ancestors. The recorded ancestors only
 * narrow a search: a process may have been orphaned since, and an ancestor's ID
 * may have been reused, so a match is confirmed in /proc. */

#include "fs/file/process_index.h"

#include <stdlib.h>

#include "lib/base/must.h"

struct entry {
    struct omap_node by_key;
    struct fs_bucket *bucket;
    uint64_t key[2]; /* the process, and the bucket's number */
};

struct fs_bucket {
    struct omap_node by_users;
    uint32_t users[FS_USERS_MAX];
    uint64_t number;
    size_t references;   /* the handles that point to it */
    struct list handles; /* those that are unchanged, unedited and unrenewed */
    struct buf entries;
    uint64_t updated; /* the update that read the ancestors */
};

struct fs_process_index {
    /* Handles that have changed since the last update, and all that have
     * unpublished edits. */
    struct list changed;
    struct omap buckets, entries;
    uint64_t buckets_made, updates;
};

void fs_process_index_init(struct fs *fs)
{
    fs->processes = xcalloc(1, sizeof *fs->processes);
    list_init(&fs->processes->changed);
}

void fs_process_index_fini(struct fs *fs)
{
    must(fs->processes->buckets.count == 0);
    free(fs->processes);
}

/* --- buckets --- */

static struct entry *entries_of(const struct fs_bucket *b, size_t *ret_count)
{
    *ret_count = b->entries.size / sizeof(struct entry);
    return (void *)b->entries.data;
}

static void remove_entries(struct fs_process_index *x, struct fs_bucket *b)
{
    size_t count;
    struct entry *all = entries_of(b, &count);
    for (size_t i = 0; i < count; i++) {
        if (all[i].bucket != NULL) {
            omap_remove(&x->entries, &all[i].by_key);
        }
    }
    buf_clear(&b->entries);
}

static void read_ancestors(struct fs *fs, struct fs_bucket *b)
{
    struct fs_process_index *x = fs->processes;
    remove_entries(x, b);
    for (size_t i = 0; i < b->by_users.key.size / sizeof *b->users; i++) {
        uint32_t process = b->users[i];
        for (size_t depth = 0; depth <= FS_ANCESTORS_MAX; depth++) {
            const struct entry e = {.key = {process, b->number}};
            buf_append(&b->entries,
                       (struct bytes){(const uint8_t *)&e, sizeof e});
            process = process > 1 ? fs->system.parent(process) : 0;
            if (process <= 1) {
                break;
            }
        }
    }
    size_t count;
    struct entry *all = entries_of(b, &count);
    for (struct entry *e = all; e < all + count; e++) {
        e->by_key.key = (struct bytes){(const uint8_t *)e->key, sizeof e->key};
        /* Several users may have an ancestor in common. */
        e->bucket = omap_insert(&x->entries, &e->by_key) == NULL ? b : NULL;
    }
    b->updated = x->updates;
}

static struct bytes users_of(const struct fs_handle *h)
{
    return (struct bytes){(const uint8_t *)h->users,
                          h->users_count * sizeof *h->users};
}

static bool is_filed(const struct fs_handle *h)
{
    return h->bucket != NULL &&
           bytes_equal(h->bucket->by_users.key, users_of(h));
}

static void leave_bucket(struct fs_handle *h)
{
    struct fs_bucket *b = h->bucket;
    h->bucket = NULL;
    if (b != NULL && --b->references == 0) {
        remove_entries(h->fs->processes, b);
        omap_remove(&h->fs->processes->buckets, &b->by_users);
        buf_fini(&b->entries);
        free(b);
    }
}

static void join_bucket(struct fs_handle *h)
{
    struct fs_process_index *x = h->fs->processes;
    struct omap_node *found = omap_find(&x->buckets, users_of(h));
    struct fs_bucket *b = found != NULL
                              ? container_of(found, struct fs_bucket, by_users)
                              : xcalloc(1, sizeof *b);
    if (found == NULL) {
        memcpy(b->users, h->users, sizeof b->users);
        b->by_users.key =
            (struct bytes){(const uint8_t *)b->users, users_of(h).size};
        b->number = ++x->buckets_made;
        list_init(&b->handles);
        (void)omap_insert(&x->buckets, &b->by_users); /* it was not found */
    }
    /* An older bucket may be that of a process whose ID has been reused. */
    if (b->updated != x->updates) {
        read_ancestors(h->fs, b);
    }
    b->references++;
    h->bucket = b;
}

/* --- changes --- */

void fs_process_index_touch(struct fs_handle *h)
{
    list_remove(&h->indexed);
    list_push(&h->fs->processes->changed, &h->indexed);
}

void fs_process_index_remove(struct fs_handle *h)
{
    list_remove(&h->indexed);
    leave_bucket(h);
}

/* Leaves only the handles with unpublished edits in `changed`. */
static void update(struct fs_process_index *x)
{
    x->updates++;
    list_each_safe (at, &x->changed) {
        struct fs_handle *h = container_of(at, struct fs_handle, indexed);
        if (!is_filed(h)) {
            leave_bucket(h);
            join_bucket(h);
        }
        if (h->shows != FS_SHOWS_EDITED) {
            list_remove(at);
            if (!fs_handle_is_renewing(h)) {
                list_push(&h->bucket->handles, at);
            }
        }
    }
}

/* --- searches --- */

static void append(struct buf *to, const struct fs_handle *h)
{
    buf_append(to, (struct bytes){(const uint8_t *)&h, sizeof(void *)});
}

static bool had_ancestor(const struct fs_bucket *b, const uint32_t *processes,
                         size_t count)
{
    size_t entries_count;
    const struct entry *all = entries_of(b, &entries_count);
    for (size_t i = 0; i < entries_count; i++) {
        if (fs_groups_have(processes, count, (uint32_t)all[i].key[0])) {
            return true;
        }
    }
    return false;
}

bool fs_process_index_matches(const struct fs_handle *h,
                              const uint32_t *processes, size_t count)
{
    for (size_t i = 0; i < h->users_count; i++) {
        if (fs_groups_have(processes, count, h->users[i])) {
            return true;
        }
    }
    if (is_filed(h) && !had_ancestor(h->bucket, processes, count)) {
        return false;
    }
    for (size_t i = 0; i < h->users_count; i++) {
        uint32_t up = h->users[i];
        for (size_t depth = 0; depth < FS_ANCESTORS_MAX && up > 1; depth++) {
            up = h->fs->system.parent(up);
            if (up > 1 && fs_groups_have(processes, count, up)) {
                return true;
            }
        }
    }
    return false;
}

void fs_process_index_editors(struct fs *fs, struct buf *ret)
{
    update(fs->processes);
    list_each (at, &fs->processes->changed) {
        append(ret, container_of(at, struct fs_handle, indexed));
    }
}

static void append_bucket(const struct fs_bucket *b, uint32_t process,
                          struct buf *to)
{
    if (!list_is_empty(&b->handles) &&
        fs_process_index_matches(
            container_of(b->handles.next, struct fs_handle, indexed), &process,
            1)) {
        list_each (at, &b->handles) {
            append(to, container_of(at, struct fs_handle, indexed));
        }
    }
}

void fs_process_index_unrenewed(struct fs *fs, const uint32_t *processes,
                                size_t count, struct buf *ret)
{
    struct fs_process_index *x = fs->processes;
    update(x);
    list_each (at, &x->changed) {
        const struct fs_handle *h = container_of(at, struct fs_handle, indexed);
        if (!fs_handle_is_renewing(h) &&
            fs_process_index_matches(h, processes, count)) {
            append(ret, h);
        }
    }
    for (size_t i = 0; i < count; i++) {
        const uint64_t process = processes[i];
        const struct bytes prefix = {(const uint8_t *)&process, sizeof process};
        for (struct omap_node *at = omap_from(&x->entries, prefix);
             at != NULL && bytes_starts_with(at->key, prefix);
             at = omap_next(at)) {
            append_bucket(container_of(at, struct entry, by_key)->bucket,
                          processes[i], ret);
        }
    }
}
