/* One revision of the store, as the mount's watch delivers it. */
#ifndef FS_NOTIFY_REVISION_H
#define FS_NOTIFY_REVISION_H

#include "fs/core/inode.h"

struct fs_revision {
    struct fs *fs;
    const struct kv_event *events;
    size_t count;
    int64_t revision;
    bool own;    /* a call on this mount made the revision */
    bool raised; /* the kernel has already raised its inotify events */
    /* For a change of a file with hard links: true if one of the events is for
     * the name that the writer used. */
    bool shows_writer;
    /* The old and new prefix of a moved directory; empty if none moved. */
    struct bytes from, to;
    bool swaps;        /* `from` and `to` were exchanged */
    unsigned searches; /* number of searches for a moved directory so far */
    /* The move of a file that was exchanged with the directory, or NULL. */
    const struct kv_event *partner;
    /* The put events that come from moves, sorted by key. NULL until a search
     * needs them. */
    const struct kv_event **moves;
    size_t moves_count;
    /* For each event, a reference to the inode of the file that it moves, or
     * NULL. */
    struct fs_node **moved;
    /* A cache for is_irrelevant(): the directory that was checked last, and
     * whether it may contain any inodes. */
    struct bytes in;
    bool is_known;
};

/* Updates the inode table, and queues the replays. */
void fs_revision_take(struct fs_revision *t);
/* Gives the root the attributes of its marker, or the defaults. Other
 * directories also get them from their lookups. */
void fs_root_refresh(struct fs *fs);
/* Called when a local name was removed or renamed. Updates the directories
 * above it that contain no key, as the deletion of their last key would. */
void fs_local_name_left(struct fs *fs, struct bytes key);

/* Makes the inode table match the store (resync.c). If the two differed, or if
 * `has_missed`, it reports lost events. */
void fs_resync(struct fs *fs, bool has_missed);

/* --- continued.c --- */

/* Applies the event to the `%+` directories in its path, into which an overlong
 * name is split. */
void fs_revision_take_continued(const struct fs_revision *t,
                                const struct kv_event *e);

/* --- link_events.c --- */

/* Adds and removes the names of linked files, before the events are applied. */
void fs_revision_take_links(struct fs_revision *t);
/* A change of a file with hard links has a put for each name. Returns true if
 * this put needs no replay, because the change is reported under another
 * name. */
bool fs_revision_is_echo(const struct fs_revision *t, const struct kv_event *e);

/* --- local_events.c --- */

/* Whether moving the directory t->from to t->to would replace a local name. */
bool fs_revision_collides(const struct fs_revision *t);
/* Ends the delayed renames and local names (fs/core/local.h) that the revision
 * supersedes. Points t->events to a copy that is adjusted for local names, and
 * returns that copy for the caller to free. Returns NULL if the mount has no
 * local names or delayed renames. */
struct kv_event *fs_revision_filter(struct fs_revision *t);
/* Updates each directory that exists only on this mount, or contains names that
 * do. Its state becomes FS_NODE_EMPTY if it has no key; otherwise that state is
 * cleared. This is needed after the inode table was loaded, or the mount has
 * lost its watch on the store. */
void fs_local_keep_directories(struct fs *fs);

/* --- moves.c --- */

/* Whether the directory is the mount's root or above it. Such a directory never
 * appears, vanishes or moves. */
bool fs_holds_root(const struct fs *fs, struct bytes directory);
/* Whether `key` is outside the mount's prefix. It is an event's moved_from or
 * moved_to, so an empty key gives false. */
bool fs_is_outside(const struct fs *fs, struct bytes key);
/* Returns the key's i-th longest prefix that ends in '/', counting from 0. The
 * result is empty if there is none. */
struct bytes fs_key_group(struct bytes key, size_t i);
/* Whether the event's key moved as part of a directory. If so, sets t->from,
 * t->to and t->swaps. */
bool fs_revision_finds_move(struct fs_revision *t, const struct kv_event *e);
/* Whether the event is part of the move of the directory t->from to t->to. */
bool fs_revision_moves_along(const struct fs_revision *t,
                             const struct kv_event *e);
/* Whether the event comes from a rename on this mount that may replace a file.
 */
bool fs_revision_replaces_here(const struct fs_revision *t,
                               const struct kv_event *e);
/* If the move `e` is half of an exchange, returns the other half; otherwise
 * NULL. */
const struct kv_event *fs_revision_move_back(struct fs_revision *t,
                                             const struct kv_event *e);
/* Returns the move of a file that was exchanged with the moved directory, or
 * NULL. */
const struct kv_event *fs_revision_partner(struct fs_revision *t);

#endif
