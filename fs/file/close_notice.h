/* Tells other mounts that a writer has closed a file.
 *
 * Usually the close publishes the last writes, and that revision raises
 * CLOSE_WRITE. If all changes were committed earlier, the close needs a
 * revision of its own: a close notice. It keeps the value, the lease and the
 * times.
 */
#ifndef FS_FILE_CLOSE_NOTICE_H
#define FS_FILE_CLOSE_NOTICE_H

#include "fs/file/handle.h"

/* Whether other mounts can learn from the file's revisions that a writer still
 * has it open. That requires a replicated attribute record for the file. */
bool fs_close_is_replicated(const struct fs *fs, const struct fs_node *n);

/* A change by this user was committed through the handle, so its close is to be
 * reported. Does nothing unless the handle is a descriptor for writing. */
void fs_close_notice_prepare(struct fs_handle *h, uint32_t uid,
                             struct bytes author);
/* These four do nothing if the handle has no notice. */
void fs_close_notice_drop(struct fs_handle *h);
/* Passes the close notice to the handle `to`, whose close then reports both
 * closes. */
void fs_close_notice_pass(struct fs_handle *h, struct fs_handle *to);
/* The inode's `closing` counts the notice while it is in flight. A notice that
 * cannot be committed now is retried in the background. */
void fs_close_notice_send(struct fs_handle *h);
/* Sends the notice once the mount is serving. */
void fs_close_notice_send_later(struct fs_handle *h);

/* Returns true if no close notice is in flight. */
bool fs_close_notices_are_idle(const struct fs *fs);
/* Stops sending close notices. Called when the mount closes. */
void fs_close_notices_end(struct fs *fs);
void fs_close_notices_fini(struct fs *fs);

/* For a reload: the notice of an open handle, and those that await a retry. The
 * latter come last, and take no bytes if there are none. */
void fs_close_notice_carry(struct fs_carry *c, struct fs_handle *h);
void fs_close_notices_carry(struct fs_carry *c);
/* For a crash: the journal has a record of each notice from the close until the
 * notice is committed. */
void fs_close_notice_save(struct fs_carry *c, struct fs_journal_entry *e);
void fs_close_notice_load(struct fs_carry *c);
void fs_close_notices_touch(struct fs *fs);

#endif
