#include "cmd/share/files/writers.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/fsuid.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/dir.h"
#include "lib/base/text.h"
#include "lib/base/time_units.h"

#define LIST_NS                                                                \
    SECOND_NS /* for so long, a list of open files is used again               \
               */

/* --- leases --- */

/* The kernel refuses a read lease with EAGAIN exactly while the file has a
 * writer. Returns 0 or an errno. */
static int try_lease(int fd)
{
    if (fcntl(fd, F_SETLEASE, F_RDLCK) != 0) {
        return errno;
    }
    (void)fcntl(fd, F_SETLEASE, F_UNLCK);
    return 0;
}

/* In an unprivileged container, root may lease only its own files. */
static int try_lease_as(int fd, uid_t owner)
{
    const uid_t own = (uid_t)setfsuid(owner);
    const int error = try_lease(fd);
    (void)setfsuid(own);
    return error;
}

/* --- without leases: the descriptors of all processes --- */

struct inode_name {
    uint64_t device, inode;
};

static struct {
    struct buf files; /* of struct inode_name */
    int64_t made_ns;  /* by the clock of files' times */
} written;

/* A descriptor's link has the mode in which it was opened. The attributes are
 * not refreshed, because the file's server may hang. */
static void list_process(int proc, const char *pid)
{
    scoped_buf path = {0};
    buf_printf(&path, "%s/fd", pid);
    scoped_dir fds = dir_open_at(proc, buf_text(&path));
    dir_each (name, &fds) {
        struct stat link;
        struct statx file;
        if (fstatat(fds.fd, name, &link, AT_SYMLINK_NOFOLLOW) == 0 &&
            (link.st_mode & S_IWUSR) != 0 &&
            statx(fds.fd, name, AT_STATX_DONT_SYNC, STATX_TYPE | STATX_INO,
                  &file) == 0 &&
            S_ISREG(file.stx_mode)) {
            const struct inode_name found = {
                makedev(file.stx_dev_major, file.stx_dev_minor), file.stx_ino};
            buf_append(&written.files,
                       (struct bytes){(const uint8_t *)&found, sizeof found});
        }
    }
}

static bool list_written_files(void)
{
    const int64_t now_ns = clock_ns(CLOCK_REALTIME_COARSE);
    scoped_dir proc = dir_open("/proc");
    buf_clear(&written.files);
    dir_each (name, &proc) {
        if (isdigit((unsigned char)name[0])) {
            list_process(proc.fd, name);
        }
    }
    written.made_ns = proc.error == 0 ? now_ns : 0;
    return proc.error == 0;
}

static bool is_listed(const struct stat *file)
{
    const struct inode_name name = {file->st_dev, file->st_ino};
    bool is = false;
    for (size_t at = 0; at < written.files.size; at += sizeof name) {
        is |= memcmp(written.files.data + at, &name, sizeof name) == 0;
    }
    return is;
}

/* One list serves a whole scan, but it lacks the writer of a later change, and
 * may have one that has finished. */
static bool is_open_in_a_process(const struct stat *file)
{
    const int64_t changed_ns =
        file->st_ctim.tv_sec * SECOND_NS + file->st_ctim.tv_nsec;
    const int64_t age_ns = clock_ns(CLOCK_REALTIME_COARSE) - written.made_ns;
    const bool is_list_current =
        age_ns >= 0 && age_ns < LIST_NS && changed_ns < written.made_ns;
    if (is_list_current && !is_listed(file)) {
        return false;
    }
    return !list_written_files() || is_listed(file);
}

bool file_has_writer(int fd, const struct stat *file)
{
    int error = try_lease(fd);
    if (error == EACCES) {
        error = try_lease_as(fd, file->st_uid);
    }
    return error == EAGAIN || (error != 0 && is_open_in_a_process(file));
}
