/* The kernel's size and page cache of a file, which all its views share.
 *
 * Mappings and sendfile read the page cache, and they and copy_file_range stop
 * at the kernel's size, and an append sets its descriptor's offset by it. The
 * kernel takes that size from every reply with attributes, and drops the pages
 * when size or mtime change. */
#ifndef FS_FILE_PAGE_CACHE_H
#define FS_FILE_PAGE_CACHE_H

#include "fs/file/handle.h"

/* Whether its reads go through the page cache (data=pages). Only then does the
 * kernel allow shared mappings, so it is never one that can write. */
bool fs_handle_is_cached(const struct fs_handle *h);
/* The view has a new value: if it is cached, the other cached ones take it. */
void fs_page_cache_share(const struct fs_handle *h);

/* Adjusts committed attributes that no program will see, so that the kernel's
 * size covers unpublished writes and stale pages are dropped. The size follows
 * an unpublished truncation if nobody needs more, including `thread`, which may
 * open the file next. True: they were changed, and must not be cached. */
bool fs_page_cache_adjust(struct fs_node *n, uint32_t thread,
                          struct stat *attr);
/* Before a reply with committed attributes that a program does see. */
void fs_page_cache_keep_size(struct fs *fs, const struct fs_node *n);
/* Whether the kernel has cached pages of another value than the newest. */
bool fs_page_cache_is_stale(const struct fs_node *n);

#endif
