/* An index of this mount's locked files by the processes that hold the locks,
 * so that a write costs the same however many files are locked. A change only
 * marks its file (fs_locked_touch()), and fs_holders_update() must precede each
 * use of the index. Mapping locks belong to no process, and are left out. */
#ifndef FS_LOCK_HOLDERS_H
#define FS_LOCK_HOLDERS_H

#include "fs/lock/state.h"

/* The locks that agree in these three fields of struct fs_lock. */
struct fs_holder {
    uint32_t process, opener, uid;
    struct hmap_node by_process, by_opener; /* hashed with hash_u64() */
    struct list holdings;                   /* oldest first; never empty */
    size_t count;
    /* The holder's entry for the file of the update with this number. */
    uint64_t updated;
    struct fs_holding *current;
};

/* A file on which a holder has locks. */
struct fs_holding {
    struct list holder_link, file_link;
    struct fs_holder *holder;
    struct fs_locked *file;
    uint64_t since; /* the value of fs_locks.updates when it was indexed */
};

static inline struct fs_holding *fs_holding_at(struct list *at)
{
    return container_of(at, struct fs_holding, holder_link);
}

void fs_holders_update(struct fs_locks *s);
struct fs_holder *fs_holder_find(const struct fs_locks *s, uint32_t process,
                                 uint32_t opener, uint32_t uid);
/* Removes the file from the index. */
void fs_holders_forget(struct fs_locked *l);

#endif
