/* Gives a seek to the end the size of its own handle (fs-W3).
 *
 * The kernel keeps one size for a file. For SEEK_END it sends GETATTR and then
 * uses that size, but it ignores the reply if any other reply about the file
 * has arrived meanwhile. If processes see different sizes, a writer would then
 * continue at the wrong offset, and a reader would get a part of its value.
 *
 * So a seek reserves the kernel's size until its thread has used it. If the
 * kernel may have another size, a worker sets it before the seek is answered.
 * The seek holds the inode's lock, which keeps writes and other seeks away. An
 * open with O_TRUNC needs no lock to reset the size, so it waits here.
 *
 * If the file has cached pages, kernel_size.h decides which size the seek gets,
 * and a worker is needed here only to lower it. */
#ifndef FS_FILE_SEEK_H
#define FS_FILE_SEEK_H

#include "fs/file/handle.h"

/* Reserves the kernel's size for the thread's seek. Returns false if the seek
 * must not be answered before fs_seek_prepare(). */
bool fs_seek_reserve(struct fs_handle *h, uint32_t thread);
/* Reserves the size for c->handle, and calls `reply` once the kernel has it. */
void fs_seek_prepare(struct fs_call *c, fs_step *reply);

bool fs_seek_is_in_progress(const struct fs_node *n);

/* Called before a reply with the size that the kernel may adopt. Returns the
 * size that it must adopt instead, which differs only during a seek. */
uint64_t fs_seek_offer(const struct fs_node *n, uint64_t size);
/* The same for a reply whose size a program gets. During a seek, the kernel is
 * kept from adopting it. */
void fs_seek_guard(struct fs *fs, const struct fs_node *n, uint64_t size);
/* Records that a reply sets the kernel's size, or that a write raises it. */
void fs_seek_note_size(const struct fs_node *n, uint64_t size);
void fs_seek_note_write(const struct fs_node *n, uint64_t end);
/* Records that the kernel's size may have changed in some other way. */
void fs_seek_forget_size(const struct fs_node *n);
/* Returns true if the call waits for the end of a seek, and will continue with
 * `next`. */
bool fs_seek_delays(struct fs_call *c, struct fs_node *n, fs_step *next);

/* Whether the worker must ask for the size again later, because an open with
 * O_TRUNC that was answered earlier may be about to reset it. */
bool fs_seek_awaits_reset(const struct fs *fs, const struct fs_node *n);
/* Called when a worker that was started for a seek has finished. */
void fs_seek_finish(struct fs *fs, const struct fs_page_job *job);
struct fs_seek;
void fs_seek_free(struct fs_seek *s);

#endif
