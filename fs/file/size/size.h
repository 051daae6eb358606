/* The kernel's size and page cache of a file, which all its handles share.
 *
 * Mappings and sendfile read the page cache. They and copy_file_range stop at
 * the kernel's size, and an append sets its descriptor's offset from that size.
 * The kernel takes the size from every reply with attributes, and drops the
 * pages when the size or the mtime changes. */
#ifndef FS_FILE_SIZE_SIZE_H
#define FS_FILE_SIZE_SIZE_H

#include "fs/file/handle.h"

extern const struct fs_node_part fs_size_part;

/* --- replies that give the kernel a size --- */

/* Returns the size of the file's largest write buffer, or 0 if it has none. */
uint64_t fs_size_of_buffers(const struct fs_node *n);
/* Adjusts the committed attributes in a reply that only the kernel will use, so
 * that the kernel gets the right size and drops stale pages. Returns true if
 * the attributes were changed; they must then not be cached. */
bool fs_size_adjust_attr(struct fs_node *n, uint32_t thread, struct stat *attr);
/* Keeps the kernel from shrinking the file's size below that of a write buffer.
 * Called before a reply whose committed attributes are passed to a program, and
 * so cannot be adjusted. */
void fs_size_keep(struct fs *fs, const struct fs_node *n);
/* Called before a reply with the file size that this handle shows. Decides
 * whether the kernel adopts that size if it is smaller than the kernel's own.
 * `is_seek` means that the kernel needs the size itself, for a seek. Returns
 * true if that lowers the size of a file with cached pages. */
bool fs_size_guard(const struct fs_handle *h, uint32_t thread, bool is_seek);
/* Called for a reply to SETATTR, LINK or CREATE. The kernel adopts
 * the size in such a reply even if it has received a newer one meanwhile. */
void fs_size_will_set(const struct fs *fs, const struct fs_node *n,
                      uint32_t thread);
/* Records that the reply to this thread makes `size` the kernel's size. */
void fs_size_set(const struct fs *fs, const struct fs_node *n, uint32_t thread,
                 uint64_t size);
/* Replies to a GETATTR or SETATTR. Returns false, without a reply, if the file
 * has no cached pages and the size cannot cut off a mapping. */
bool fs_size_reply_attr(struct fs_call *c, const struct stat *attr);
/* These two call `reply` once the kernel's size covers the new handle's, or
 * once a write up to `end` may extend it. */
void fs_size_open(struct fs_call *c, const struct fs_handle *h, fs_step *reply);
void fs_size_extend(struct fs_call *c, uint64_t end, fs_step *reply);

/* --- seeks to the end --- */

/* Whether a seek to the end gets the size of the page cache, not that of its
 * handle. */
bool fs_pages_decide_seeks(const struct fs_node *n);
/* Ends the file's previous seek, and resumes the opens that wait for it. */
void fs_seek_end(const struct fs_node *n);
/* Reserves the kernel's size for the thread's seek. Returns false if the seek
 * must not be answered before fs_seek_prepare(). */
bool fs_seek_reserve(struct fs_handle *h, uint32_t thread);
/* An open can make a worker raise the kernel's size (fs-M8), while a seek needs
 * its own handle's size. So they take turns: the first function calls `next`
 * after that worker, and the second returns true if the open waits. */
void fs_size_before_seek(struct fs_call *c, fs_step *next);
bool fs_size_delays_open(struct fs_call *c, struct fs_node *n, fs_step *next);
/* Reserves the size for c->handle, and calls `reply` once the kernel has it. */
void fs_seek_prepare(struct fs_call *c, fs_step *reply);
/* Called before a reply whose size a program gets. During a seek, the kernel is
 * kept from adopting it. */
void fs_seek_guard(struct fs *fs, const struct fs_node *n, uint64_t size);

/* --- cached pages --- */

void fs_size_init(struct fs_pages *p);
/* `p` must already be removed from its inode. */
void fs_size_fini(struct fs_pages *p);
/* Whether a worker is about to give the kernel the file's new size. */
bool fs_size_is_changing(const struct fs_pages *p);
/* Records that the kernel may pad a page from this offset on. */
void fs_size_pad(struct fs_pages *p, uint64_t offset);
/* Makes writes that extend the file wait until the pages are dropped. */
void fs_size_delay_appends(struct fs_pages *p);
/* Called before a page read of `size` bytes at `offset` gets `got` bytes.
 * Returns the size beyond which the kernel may zero them. */
uint64_t fs_size_fill(struct fs_pages *p, uint64_t offset, size_t size,
                      size_t got);
/* Answers a page read with c->data, which is shorter than requested. */
void fs_short_read_reply(struct fs_call *c, struct fs_pages *p);
void fs_size_carry(struct fs_carry *c, struct fs_pages *p);
/* Records that an earlier process may have given the kernel any size. */
void fs_size_forget_bound(const struct fs_node *n);
/* Makes a worker set the size, because the kernel's size is unknown. */
void fs_size_forget(struct fs_pages *p);

/* --- dropping outdated pages --- */

/* Called when the file's committed value has changed. Makes a worker drop its
 * pages, and also those of a closed file that has shrunk. */
void fs_size_check(struct fs *fs, struct fs_node *n, uint64_t old_size);
/* Makes a worker drop the file's cached pages if they are outdated. */
void fs_pages_check(struct fs_node *n);
/* Makes a worker drop the cached pages, even if they are current. */
void fs_pages_discard(struct fs_pages *p);
/* Drops the file's cached pages if the write buffer leaves them outdated.
 * Called when the buffer was committed as `revision`, or with 0 when it is
 * freed. */
void fs_pages_settle(const struct fs_writing *w, int64_t revision);
/* Makes the next look-up of the file drop its pages. */
void fs_pages_mark_stale(struct fs_node *n);
/* Whether the kernel has the cached pages or size of an outdated value. */
bool fs_pages_are_stale(const struct fs_node *n);
/* Whether the kernel may still have outdated pages of a file that a new lock
 * holder has open. `granted` is fs->uses at the grant. */
bool fs_pages_delay_grant(const struct fs *fs, uint64_t granted);
/* Whether any worker is dropping pages, or a call waits for that. */
bool fs_pages_are_dropping(const struct fs *fs);
/* Called when the worker with this index has finished. */
void fs_page_job_finish(struct fs *fs, size_t worker);
/* The handlers for the workers' requests. */
extern const struct fuse_lowlevel_ops fs_page_worker_operations;

#endif
