/* The kernel's size and page cache of a file, which all its handles share.
 *
 * Mappings and sendfile read the page cache. They and copy_file_range stop at
 * the kernel's size, and an append sets its descriptor's offset from that size.
 * The kernel takes the size from every reply with attributes, and drops the
 * pages when the size or the mtime changes. */
#ifndef FS_FILE_PAGE_CACHE_H
#define FS_FILE_PAGE_CACHE_H

#include "fs/file/handle.h"

/* Whether the handle's reads go through the page cache (data=pages). That is
 * the only way to allow shared mappings before Linux 6.6. */
bool fs_handle_is_cached(const struct fs_handle *h);

/* Returns the size of the file's largest write buffer, or 0 if it has none. */
uint64_t fs_page_cache_written_size(const struct fs_node *n);
/* Returns the size that the kernel should have, which covers unpublished
 * writes. It reflects an unpublished truncation only if no handle shows the
 * committed value, and the next open by `thread` would not either. */
uint64_t fs_page_cache_size(const struct fs_node *n, uint32_t thread);
/* Adjusts the committed attributes in a reply that only the kernel will use, so
 * that the kernel gets the right size and drops stale pages. Returns true if
 * the attributes were changed; they must then not be cached. */
bool fs_page_cache_adjust(struct fs_node *n, uint32_t thread,
                          struct stat *attr);
/* Keeps the kernel from shrinking the file's size below that of a write buffer.
 * Called before a reply whose committed attributes are passed to a program, and
 * so cannot be adjusted. */
void fs_page_cache_keep_size(struct fs *fs, const struct fs_node *n);
/* Whether a writer may have extended the file beyond `size` and mapped the new
 * part. The mount does not see a mapping before its first page read. */
bool fs_page_cache_cuts_mapping(const struct fs_node *n, uint64_t size);
/* Called before a reply with the file size that this handle shows. Decides
 * whether the kernel adopts that size if it is smaller than the kernel's own.
 * `is_seek` means that the kernel needs the size itself, for a seek. Returns
 * true if that lowers the size of a file with cached pages. */
bool fs_page_cache_guard_size(const struct fs_handle *h, uint32_t thread,
                              bool is_seek);
/* Makes the next look-up of the file drop its pages. */
void fs_page_cache_mark_stale(struct fs_node *n);
/* Whether the kernel has the cached pages or size of an outdated value. */
bool fs_page_cache_is_stale(const struct fs_node *n);

#endif
