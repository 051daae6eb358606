/* The journal: records in shared memory that outlive the process.
 *
 * It is a memfd that the service manager keeps. Each inode, handle and queued
 * replay has one record in it, which fs/recovery.c writes before the kernel is
 * sent any reply. A commit is a single store to memory, so a process that is
 * killed at any instruction leaves the records of its last commit (fs-H5). */
#ifndef FS_CORE_JOURNAL_H
#define FS_CORE_JOURNAL_H

#include "fs/core/internal.h"
#include "lib/base/codec.h"

/* The kinds of records, in the order in which they are loaded. The values are
 * stored in the journal, so they must not change. */
enum fs_journal_kind {
    /* The mount's identity, and the parameters negotiated with the kernel. */
    FS_JOURNAL_TERMS,
    FS_JOURNAL_STATE,    /* the whole handover state, after a clean stop */
    FS_JOURNAL_PROGRESS, /* the revision, and other counters */
    FS_JOURNAL_NODE,
    FS_JOURNAL_LOCAL, /* a local name, with its value (fs/core/local.h) */
    /* One record with all delayed renames (struct fs_hold). */
    FS_JOURNAL_HOLDS,
    FS_JOURNAL_HANDLE,
    FS_JOURNAL_LISTING,
    FS_JOURNAL_LOCKS,
    FS_JOURNAL_OP,
    FS_JOURNAL_CLOSE_NOTICE,
    FS_JOURNAL_KINDS
};

#define FS_JOURNAL_CLASSES 48

struct fs_journal {
    struct list changed[FS_JOURNAL_KINDS];

    /* Private to journal.c. */
    int fd; /* the memfd, which the caller owns */
    uint8_t *map;
    size_t size;
    /* The total size of the slots that hold this process's current records. */
    uint64_t live_bytes;
    struct buf unused[FS_JOURNAL_CLASSES]; /* offsets of slots, by size class */
    /* The offsets of the slots that the next commit frees. */
    struct buf ending;
};

/* Maps the memfd, and formats it if it is empty. Existing records are not
 * changed. Returns ST_UNSUPPORTED if the journal has another version's layout,
 * ST_CORRUPT if it is damaged, or ST_IO. */
enum status fs_journal_open(int fd, struct fs_journal **ret,
                            struct fault *reterr) MUST_USE;
void fs_journal_close(struct fs_journal *j); /* accepts NULL */

/* Iterates over the committed records of a kind; set *cursor to 0 before the
 * first call. For a damaged record, the returned reader has its `failed` flag
 * set. */
bool fs_journal_next(const struct fs_journal *j, enum fs_journal_kind kind,
                     uint64_t *cursor, struct reader *ret);
/* Call these before and after loading the records. If several processes in a
 * row have died while loading, the journal is refused, because it would crash
 * every later process too. */
void fs_journal_load_begin(struct fs_journal *j);
void fs_journal_load_end(struct fs_journal *j);

/* Prepares for writing. Unless `keeps` is set, the first commit removes all
 * earlier records. Returns how many processes have written before. */
uint32_t fs_journal_begin(struct fs_journal *j, bool keeps);
/* Replaces the entry's record at the next commit; empty bytes remove it. If the
 * memfd cannot grow, the journal becomes invalid for good. */
void fs_journal_put(struct fs_journal *j, enum fs_journal_kind kind,
                    struct fs_journal_entry *e, struct bytes record);
void fs_journal_commit(struct fs_journal *j);
/* Frees the memory of the unused slots if they take most of the journal. Call
 * it directly after a commit, and only if fs_journal_begin() was called with
 * `keeps` false. */
void fs_journal_compact(struct fs_journal *j);
bool fs_journal_is_valid(const struct fs_journal *j);

/* Marks the object's record as outdated, so that the next commit saves it
 * again. */
static inline void fs_journal_touch(struct fs *fs, enum fs_journal_kind kind,
                                    struct fs_journal_entry *e)
{
    if (fs->journal != NULL && e->link.next == NULL) {
        list_push(&fs->journal->changed[kind], &e->link);
    }
}

/* Removes the object's record. Call it before freeing the object. */
static inline void fs_journal_forget(struct fs *fs, struct fs_journal_entry *e)
{
    if (fs->journal != NULL) {
        fs_journal_put(fs->journal, FS_JOURNAL_KINDS, e, BYTES_NONE);
    }
}

#endif
