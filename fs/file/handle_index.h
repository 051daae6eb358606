/* Finds a file's handles by access mode, thread or process, so that a request
 * costs about the same however often the file is open. */
#ifndef FS_FILE_HANDLE_INDEX_H
#define FS_FILE_HANDLE_INDEX_H

#include "fs/file/handle.h"

/* The properties by which a handle can be found. After its RELEASE, only
 * FS_BY_EDITOR finds it. */
enum fs_index_kind {
    FS_BY_MODE,   /* the O_ACCMODE bits of its flags */
    FS_BY_THREAD, /* the thread that used it last */
    FS_BY_USER,   /* each process that uses it */
    FS_BY_EDITOR  /* each such process, if the handle has unpublished writes */
};

struct fs_index_entry {
    struct omap_node by_key;
    struct fs_handle *handle;
    uint8_t key[21];
};

/* Adds the handle to its inode's list and index. */
void fs_handle_attach(struct fs_handle *h);
/* These two do nothing unless the handle is attached. fs_handle_reindex() must
 * follow each change of a field that the index depends on. */
void fs_handle_detach(struct fs_handle *h);
void fs_handle_reindex(struct fs_handle *h);

static inline bool fs_handle_is_attached(const struct fs_handle *h)
{
    return !list_is_empty(&h->node_link);
}

/* Whether all handles of the file are read-only and show its newest revision,
 * and none has the flag `cut` or `renews` of struct fs_reading set. */
bool fs_node_has_only_current_readers(const struct fs_node *n);

/* These two functions iterate over the matching handles, most recently used
 * first, and return NULL at the end. No handle may be reindexed during the
 * iteration. */
const struct fs_index_entry *
fs_index_first(const struct fs_node *n, enum fs_index_kind kind, uint32_t id);
const struct fs_index_entry *fs_index_next(const struct fs_index_entry *e);

/* Returns the most recently used handle, or NULL. */
static inline struct fs_handle *
fs_index_find(const struct fs_node *n, enum fs_index_kind kind, uint32_t id)
{
    const struct fs_index_entry *e = fs_index_first(n, kind, id);
    return e != NULL ? e->handle : NULL;
}

#endif
