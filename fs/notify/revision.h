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
    bool raised;           /* and the kernel has raised its events */
    struct bytes from, to; /* a directory moved in one piece; empty: none */
    bool swaps;            /* and the one that was there to its old place */
    unsigned searches;     /* for such a directory, so far */
    const struct kv_event *partner; /* or this file did; NULL: none */
    /* The puts by moves, sorted by key; NULL until a search needs them. */
    const struct kv_event **moves;
    size_t moves_count;
    struct fs_node **moved; /* by event: the file that a move brought; held */
    struct bytes in;        /* the directory that was asked about last, ... */
    bool
        is_known; /* ... and whether the table may have it, or anything below */
};

/* Updates the inode table, and queues the replays. */
void fs_revision_take(struct fs_revision *t);
/* Gives the root the attributes of its marker, or the defaults. Other
 * directories also get them from their lookups. */
void fs_root_refresh(struct fs *fs);

/* --- continued.c --- */

/* Takes the event for the directories in its path that continue a long name. */
void fs_revision_take_continued(const struct fs_revision *t,
                                const struct kv_event *e);

/* --- moves.c --- */

/* The mount's root, and so every directory above it, never comes, goes or
 * moves: only the entries inside the root do. */
bool fs_holds_root(const struct fs *fs, struct bytes directory);
/* Whether the other key of a move, if there is one, is outside the prefix. */
bool fs_is_outside(const struct fs *fs, struct bytes key);
/* The i-th longest beginning of the key that ends in '/'. */
struct bytes fs_key_group(struct bytes key, size_t i);
/* Whether the moved key came with a directory; then sets from, to and swaps. */
bool fs_revision_finds_move(struct fs_revision *t, const struct kv_event *e);
/* Whether the event is part of that directory's move. */
bool fs_revision_moves_along(const struct fs_revision *t,
                             const struct kv_event *e);
/* Whether the event comes from a rename on this mount that may replace a file.
 */
bool fs_revision_replaces_here(const struct fs_revision *t,
                               const struct kv_event *e);
/* The other half of an exchange; NULL if the move is none. */
const struct kv_event *fs_revision_move_back(struct fs_revision *t,
                                             const struct kv_event *e);
/* The move of a file that was exchanged with the directory; NULL: none. */
const struct kv_event *fs_revision_partner(struct fs_revision *t);

#endif
