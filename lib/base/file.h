/* Reading and writing file descriptors. The functions return 0 or an errno. */
#ifndef LIB_BASE_FILE_H
#define LIB_BASE_FILE_H

#include "lib/base/buf.h"

/* *ret_size is less than size only at the end of the file, or on an error. */
int file_read_at(int fd, uint64_t offset, void *to, size_t size,
                 size_t *ret_size);
/* Appends the rest of the file, but stops once `to` is larger than size_max. */
int file_read_rest(int fd, struct buf *to, size_t size_max);
int file_write_all(int fd, struct bytes data);

#endif
