/* Each inode indexes its handles in one ordered map. A key consists of the enum
 * fs_index_kind, the mode, thread or process to search by, the time of the last
 * use (inverted, so that the newest sorts first), and the handle's number. */

#include "fs/file/handle_index.h"

#include <fcntl.h>
#include <stdlib.h>

#include "fs/file/inode_private.h"
#include "fs/file/process_index.h"
#include "lib/base/codec.h"

#define PREFIX_SIZE 5

static void put_prefix(uint8_t *key, enum fs_index_kind kind, uint32_t id)
{
    key[0] = (uint8_t)kind;
    memcpy(key + 1, &id, sizeof id);
}

static void add_entry(struct fs_handle *h, enum fs_index_kind kind, uint32_t id)
{
    struct fs_index_entry *e = &h->entries[h->entries_count];
    static_assert(PREFIX_SIZE + 2 * sizeof(uint64_t) == sizeof e->key,
                  "key size");
    put_prefix(e->key, kind, id);
    put_u64_be(e->key + PREFIX_SIZE, ~h->used);
    put_u64_be(e->key + PREFIX_SIZE + sizeof(uint64_t), h->number);
    e->handle = h;
    e->by_key.key = (struct bytes){e->key, sizeof e->key};
    if (omap_insert(&h->node->file->index, &e->by_key) == NULL) {
        h->entries_count++;
    }
}

static void remove_entries(struct fs_handle *h)
{
    while (h->entries_count > 0) {
        omap_remove(&h->node->file->index,
                    &h->entries[--h->entries_count].by_key);
    }
}

void fs_handle_reindex(struct fs_handle *h)
{
    fs_process_index_touch(h);
    if (!fs_handle_is_attached(h)) {
        return;
    }
    const bool is_open = !fs_handle_is_released(h);
    remove_entries(h);
    h->entries =
        xrealloc(h->entries, (2 + 2 * h->users_count) * sizeof *h->entries);
    if (is_open) {
        add_entry(h, FS_BY_MODE, (uint32_t)h->flags & O_ACCMODE);
        add_entry(h, FS_BY_THREAD, h->thread);
    }
    for (size_t i = 0; i < h->users_count; i++) {
        if (is_open) {
            add_entry(h, FS_BY_USER, h->users[i]);
        }
        if (h->shows == FS_SHOWS_EDITED) {
            add_entry(h, FS_BY_EDITOR, h->users[i]);
        }
    }
}

void fs_handle_attach(struct fs_handle *h)
{
    list_push(&h->node->handles, &h->node_link);
    h->node->file->unbuffered += h->writing == NULL;
    fs_handle_reindex(h);
    fs_handle_touch(h);
}

void fs_handle_detach(struct fs_handle *h)
{
    if (fs_handle_is_attached(h)) {
        list_remove(&h->node_link);
        list_remove(&h->unchecked);
        h->node->file->unbuffered -= h->writing == NULL;
        remove_entries(h);
        free(h->entries);
        h->entries = NULL;
    }
}

void fs_handle_touch(struct fs_handle *h)
{
    fs_journal_touch(h->fs, FS_JOURNAL_HANDLE, &h->journal);
    fs_process_index_touch(h);
    if (fs_handle_is_attached(h) && list_is_empty(&h->unchecked)) {
        list_push(&h->node->file->unchecked, &h->unchecked);
    }
}

static bool is_current_reader(const struct fs_handle *h)
{
    return !fs_handle_writes(h) &&
           h->pinned_revision == h->node->mod_revision &&
           !fs_handle_is_cut(h) && !fs_handle_is_renewing(h);
}

/* `unchecked` lists the handles that is_current_reader() has yet to accept. A
 * handle that it rejects is kept at the front of that list, so that the next
 * call can return false without testing the others. */
bool fs_node_has_only_current_readers(const struct fs_node *n)
{
    struct fs_file_part *file = n->file;
    const bool has_changed = file->checked_revision != n->mod_revision;
    file->checked_revision = has_changed ? -1 : n->mod_revision;
    list_each_safe (at, &file->unchecked) {
        if (!is_current_reader(container_of(at, struct fs_handle, unchecked))) {
            return false;
        }
        list_remove(at);
    }
    for (struct list *at = n->handles.next; has_changed && at != &n->handles;
         at = at->next) {
        struct fs_handle *h = container_of(at, struct fs_handle, node_link);
        if (!is_current_reader(h)) {
            list_push(&file->unchecked, &h->unchecked);
            return false;
        }
    }
    file->checked_revision = n->mod_revision;
    return list_is_empty(&file->buffers);
}

static const struct fs_index_entry *if_matching(struct omap_node *at,
                                                const uint8_t *prefix)
{
    return at != NULL && memcmp(at->key.data, prefix, PREFIX_SIZE) == 0
               ? container_of(at, struct fs_index_entry, by_key)
               : NULL;
}

const struct fs_index_entry *
fs_index_first(const struct fs_node *n, enum fs_index_kind kind, uint32_t id)
{
    uint8_t prefix[PREFIX_SIZE];
    put_prefix(prefix, kind, id);
    return if_matching(
        omap_from(&n->file->index, (struct bytes){prefix, sizeof prefix}),
        prefix);
}

const struct fs_index_entry *fs_index_next(const struct fs_index_entry *e)
{
    return if_matching(omap_next(&e->by_key), e->key);
}
