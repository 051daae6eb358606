#include "lib/base/input.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "lib/base/file.h"

enum status input_read_file(const char *path, const char *what, size_t size_max,
                            struct buf *to, struct fault *reterr)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    const int error = fd < 0 ? errno : file_read_rest(fd, to, size_max);
    if (fd >= 0) {
        (void)close(fd); /* read-only, so no data can be lost */
    }
    if (error != 0) {
        return fault_sys(reterr, error, "cannot read the %s '%s'", what, path);
    }
    return to->size <= size_max
               ? ST_OK
               : fault_set(reterr, ST_INVALID,
                           "the %s '%s' is too large: the limit is %zu KiB",
                           what, path, size_max >> 10);
}

enum status input_read_line(FILE *from, size_t size_max, struct buf *to)
{
    buf_clear(to);
    for (int c = getc_unlocked(from); c != '\n'; c = getc_unlocked(from)) {
        if (c == EOF) {
            return ST_NOT_FOUND;
        }
        if (to->size == size_max) {
            return ST_TOO_LARGE;
        }
        buf_append_byte(to, (uint8_t)c);
    }
    return ST_OK;
}
