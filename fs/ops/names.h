/* What the calls that change names begin with. */
#ifndef FS_OPS_NAMES_H
#define FS_OPS_NAMES_H

#include "fs/core/call.h"

/* Begins a call and resolves the name into c->target.  NULL: answered. */
struct fs_call *fs_names_resolve(fuse_req_t req, fuse_ino_t parent,
                                 const char *name);
/* Checks that the asker may write to the directories of c->target and, if it is
 * resolved, c->other, and that the store can be written to.  Keeps the
 * directories' locks.  True: answered. */
bool fs_names_refused(struct fs_call *c);
/* Both of those, for a call with one name.  NULL: answered. */
struct fs_call *fs_names_begin(fuse_req_t req, fuse_ino_t parent,
                               const char *name);

/* The call's transaction has changed its name or names: ends it with success.
 */
void fs_names_done(struct fs_call *c);

/* True when a publication of the file is under way: `next` goes on after it. */
bool fs_waits_for_file(struct fs_call *c, const struct fs_target *t,
                       void (*next)(struct fs_call *c));

/* Exchanges the call's two names, of which at least one is a directory's: 0,
 * ENOENT, EXDEV (too much below them for one transaction), EINVAL. */
void fs_exchange_names(struct fs_call *c);

/* What LOOKUP, MKDIR and RMDIR do with c->target, a directory that continues a
 * long name (fs/ops/long_names.c). */
void fs_continued_lookup(struct fs_call *c);
void fs_continued_mkdir(struct fs_call *c);
void fs_continued_rmdir(struct fs_call *c);

#endif
