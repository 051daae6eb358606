/* One revision of the store, as the mount's watch delivers it. */
#ifndef FS_NOTIFY_REVISION_H
#define FS_NOTIFY_REVISION_H

#include "fs/core/inode.h"

struct fs_revision {
    struct fs *fs;
    const struct kv_event *events;
    size_t count;
    int64_t revision;
    bool own;              /* a call of this mount made it */
    bool raised;           /* the kernel has raised its inotify events */
    struct bytes from, to; /* a directory that moved whole, or empty */
    bool swaps;            /* it was exchanged with another directory */
    unsigned searches;     /* for a moved directory, so far */
    const struct kv_event *partner; /* a file exchanged with it, or NULL */
    /* The puts by moves, sorted by key; NULL until a search needs them. */
    const struct kv_event **moves;
    size_t moves_count;
    struct fs_node **moved; /* for each event, the file it moves; held */
    /* The directory checked last, and whether it may have any inodes. */
    struct bytes in;
    bool is_known;
};

/* Updates the inode table, and queues the replays. */
void fs_revision_take(struct fs_revision *t);
/* Gives the root the attributes of its marker, or the defaults. Other
 * directories also get them from their lookups. */
void fs_root_refresh(struct fs *fs);
/* A call has removed or renamed a local name. Updates the keyless directories
 * above it, as the deletion of their last key would. */
void fs_local_name_left(struct fs *fs, struct bytes key);

/* resync.c: makes the inode table match the store. If the two differed, or if
 * `has_missed`, it reports lost events. */
void fs_resync(struct fs *fs, bool has_missed);

/* --- continued.c --- */

/* Applies the event to the directories in its path that continue a long name.
 */
void fs_revision_take_continued(const struct fs_revision *t,
                                const struct kv_event *e);

/* --- local_events.c --- */

/* Whether the directory's move would replace a local name. */
bool fs_revision_collides(const struct fs_revision *t);
/* Ends the holds and local names that the revision supersedes, and replaces its
 * events by those that this mount sees. The caller frees the result. */
struct kv_event *fs_revision_filter(struct fs_revision *t);
/* Makes the directories of local names EMPTY exactly if they have no key. This
 * is needed after the inode table was loaded or has lost its watch. */
void fs_local_keep_directories(struct fs *fs);

/* --- moves.c --- */

/* Whether the directory is the mount's root or above it. Such a directory never
 * appears, vanishes or moves. */
bool fs_holds_root(const struct fs *fs, struct bytes directory);
/* Whether the other key of a move, if there is one, is outside the prefix. */
bool fs_is_outside(const struct fs *fs, struct bytes key);
/* The i-th longest prefix of the key that ends in '/'. */
struct bytes fs_key_group(struct bytes key, size_t i);
/* Whether the key moved with a directory. If so, sets from, to and swaps. */
bool fs_revision_finds_move(struct fs_revision *t, const struct kv_event *e);
/* Whether the event is part of that directory's move. */
bool fs_revision_moves_along(const struct fs_revision *t,
                             const struct kv_event *e);
/* Whether the event comes from a rename on this mount that may replace a file.
 */
bool fs_revision_replaces_here(const struct fs_revision *t,
                               const struct kv_event *e);
/* The other half of an exchange, or NULL if the move is not one. */
const struct kv_event *fs_revision_move_back(struct fs_revision *t,
                                             const struct kv_event *e);
/* The move of a file that was exchanged with the directory; NULL: none. */
const struct kv_event *fs_revision_partner(struct fs_revision *t);

#endif
