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

/* Prepares a notice to be sent when the handle is closed. Called when a change
 * by the user `uid` was committed through the handle. Does nothing unless the
 * handle is open for writing. */
void fs_close_notice_prepare(struct fs_handle *h, uint32_t uid,
                             struct bytes author);
/* The next four functions do nothing if the handle has no close notice. */
void fs_close_notice_drop(struct fs_handle *h);
/* Passes the close notice to the handle `to`, whose close then reports both
 * closes. */
void fs_close_notice_pass(struct fs_handle *h, struct fs_handle *to);
/* Sends the handle's close notice, which is counted in fs_node.closing while it
 * is in flight. A notice that cannot be committed now is retried in the
 * background. */
void fs_close_notice_send(struct fs_handle *h);
/* Sends the notice once the mount is serving. */
void fs_close_notice_send_later(struct fs_handle *h);

/* Returns true if no close notice is in flight. */
bool fs_close_notices_are_idle(const struct fs *fs);
/* Stops sending close notices. Called when the mount closes. */
void fs_close_notices_end(struct fs *fs);
void fs_close_notices_fini(struct fs *fs);

/* These functions save or restore close notices for a reload. The first handles
 * the notice of one open handle. The second handles all notices that await a
 * retry; they come last in the saved state, and take no bytes if there are
 * none. */
void fs_close_notice_carry(struct fs_carry *c, struct fs_handle *h);
void fs_close_notices_carry(struct fs_carry *c);
/* These keep each close notice in the crash recovery journal, from the close
 * until the notice is committed. */
void fs_close_notice_save(struct fs_carry *c, struct fs_journal_entry *e);
void fs_close_notice_load(struct fs_carry *c);
void fs_close_notices_touch(struct fs *fs);

#endif
