/* Closed entries.
 *
 * With authentication, roles keep local users from the keys of applications, so
 * a mount must not show those keys to all. An entry of the mount's root that
 * has no stored mode is therefore *closed*: only the mount's owner may use it.
 * That protects everything below it. In a registry (lib/kv/registry.h), the
 * files without a stored mode are closed instead of the directory.
 *
 * A mode opens a directory, but not the keys that roles put there: those stay
 * closed until the directory's owner opens them (lib/kv/role_keys.h). */
#ifndef FS_CORE_ACCESS_CLOSED_H
#define FS_CORE_ACCESS_CLOSED_H

#include "fs/core/call.h"

void fs_closed_init(struct fs *fs);
void fs_closed_free(struct fs *fs);

/* A registry's past is closed as a whole, because an old file's mode would
 * depend on a marker that may since have been moved or deleted. */
enum fs_tense { FS_PRESENT, FS_PAST };

/* `key` is the node's, which need not be in the table. */
bool fs_is_closed_at(const struct fs *fs, const struct fs_node *n,
                     struct bytes key, enum fs_tense tense);
/* Whether the marks of lib/kv/role_keys.h close the file, which may have a
 * stored mode. An old version is judged by the present directories. */
bool fs_is_closed_role_key(const struct fs *fs, const struct fs_node *n,
                           struct bytes key);
/* Whether the key of a role would open if `n`, which is that key or a directory
 * above it, got a name in the directory `to`. `n` may be NULL. */
bool fs_move_opens_role_keys(const struct fs *fs, const struct fs_node *n,
                             const struct fs_node *to);
/* `n` may be NULL. */
bool fs_is_closed(const struct fs *fs, const struct fs_node *n);
/* Whether a move to another directory could open `n`, or a file in it. `n` may
 * be NULL. */
bool fs_closed_bars_move(const struct fs *fs, const struct fs_node *n);

/* Notes that a user was not allowed to read or search `n`, if it is closed. */
void fs_closed_note_refusal(const struct fs *fs, const struct fs_node *n);
/* The same for a GETATTR, where the kernel checks modes: it requests the
 * attributes again before it refuses a user. */
void fs_closed_note_getattr(fuse_req_t req, const struct fs_node *n);
/* Appends a line of .keelfs/status for each entry that has refused a user. */
void fs_closed_describe(const struct fs *fs, struct buf *to);

/* Invalidates the kernel's modes if entries have closed or opened although no
 * key of theirs has changed. Call it in each iteration of the event loop. */
void fs_closed_follow(struct fs *fs);
/* The same for the files below a directory whose marker was written. */
void fs_closed_marker_changed(struct fs *fs, const struct kv_item *marker);

#endif
