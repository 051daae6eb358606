/* keys=plain: a keystore in front of the mount's own, which keeps directory
 * markers and temporary files in memory.  The handlers see ordinary keys; the
 * store sees only the files that are meant to stay.
 *
 *   put of a new marker or temporary name    a local entry
 *   move of an entry to an ordinary name     one put
 *   move of a key to a temporary name        a local copy, and a hold
 *
 * A hold hides the key on this mount and leaves it in the store, because an
 * editor that has made its backup is about to write the name again.  If it does
 * not, the move is committed to the store after all.
 */
#ifndef FS_OVERLAY_OVERLAY_H
#define FS_OVERLAY_OVERLAY_H

#include "fs/core/serialize.h"

/* With keys=plain, puts the overlay in fs->kv.  Without it, none of these
 * functions has an effect. */
void fs_overlay_init(struct fs *fs);
/* The mount closes: no further hold is committed. */
void fs_overlay_end(struct fs *fs);
void fs_overlay_fini(struct fs *fs);

/* For a handover. */
bool fs_overlay_is_idle(const struct fs *fs);
void fs_overlay_carry(struct fs_carry *c);

#endif
