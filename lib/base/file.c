#include "lib/base/file.h"

#include <errno.h>
#include <unistd.h>

#define STEP_SIZE 65536

int file_read_at(int fd, uint64_t offset, void *to, size_t size,
                 size_t *ret_size)
{
    ssize_t got = 1;
    for (*ret_size = 0; *ret_size < size && got != 0;) {
        got = pread(fd, (uint8_t *)to + *ret_size, size - *ret_size,
                    (off_t)(offset + *ret_size));
        if (got < 0 && errno != EINTR) {
            return errno;
        }
        *ret_size += got > 0 ? (size_t)got : 0;
    }
    return 0;
}

int file_read_rest(int fd, struct buf *to, size_t size_max)
{
    ssize_t got;
    do {
        got = read(fd, buf_reserve(to, STEP_SIZE), STEP_SIZE);
        to->size += got > 0 ? (size_t)got : 0;
    } while (got > 0 && to->size <= size_max);
    return got < 0 ? errno : 0;
}

int file_write_all(int fd, struct bytes data)
{
    while (data.size > 0) {
        const ssize_t done = write(fd, data.data, data.size);
        if (done < 0 && errno != EINTR) {
            return errno;
        }
        data = bytes_after(data, done > 0 ? (size_t)done : 0);
    }
    return 0;
}
