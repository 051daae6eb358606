#include "lib/base/log_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/base/must.h"
#include "lib/base/safe_path.h"
#include "lib/base/stderr.h"

#define CREATE_WAIT_MS 200
#define CREATE_POLL_MS 10

static struct followed {
    int fd;
    int fallback;    /* takes the lines while the path has a refused link */
    bool is_refused; /* `fd` is a copy of `fallback` */
    mode_t mode;
    char path[PATH_MAX];
} followed[LOG_OUTPUTS_MAX + 1]; /* one more for the access log */
static size_t followed_count;

static int real_fd(int fd)
{
    return fd == STDERR_FILENO ? stderr_fd() : fd;
}

static size_t write_all(int fd, const char *data, size_t size)
{
    size_t at = 0;
    while (at < size) {
        const ssize_t done = write(real_fd(fd), data + at, size - at);
        if (done > 0) {
            at += (size_t)done;
        } else if (done < 0 && errno == EAGAIN) {
            /* The descriptor was inherited with O_NONBLOCK. */
            struct pollfd writable = {.fd = real_fd(fd), .events = POLLOUT};
            (void)poll(&writable, 1, -1);
        } else if (done == 0 || errno != EINTR) {
            break;
        }
    }
    return at;
}

/* Removes the bytes just written, unless another process has appended more. */
static bool remove_tail(int fd, off_t size)
{
    struct stat info;
    const off_t end = lseek(fd, 0, SEEK_CUR);
    return fstat(fd, &info) == 0 && info.st_size == end &&
           ftruncate(fd, end - size) == 0 && lseek(fd, 0, SEEK_END) >= 0;
}

size_t log_file_write(int fd, const char *lines, size_t size)
{
    static thread_local int torn_fd = -1; /* each output has its own thread */
    if (torn_fd == fd && write_all(fd, "\n", 1) == 0) {
        return 0;
    }
    const size_t done = write_all(fd, lines, size);
    const char *last = memrchr(lines, '\n', done);
    const size_t whole = last != NULL ? (size_t)(last - lines) + 1 : 0;
    const bool is_clean =
        whole == done || remove_tail(real_fd(fd), (off_t)(done - whole));
    torn_fd = is_clean ? -1 : fd;
    return whole;
}

/* Returns true if the path has a link that is not followed. */
static bool has_refused_link(const char *path, struct fault *reterr)
{
    struct safe_path at;
    const enum status st =
        safe_path_walk(path, SAFE_PATH_FOR_FILES, &at, reterr);
    if (st == ST_OK) {
        (void)close(at.directory);
    }
    return st == ST_DENIED;
}

static void warn_of_link(const char *path, const struct fault *why)
{
    log_warn("the log '%s' goes to standard error instead: %s", path,
             why->text);
}

static enum status open_file(const char *path, mode_t mode, int *ret,
                             struct fault *reterr)
{
    struct stat info;
    int reader;
    const enum status st =
        safe_path_open(path, O_WRONLY | O_CREAT | O_APPEND, mode, ret, reterr);
    /* A crash may have left half a line. */
    if (st == ST_OK && fstat(*ret, &info) == 0 && info.st_size > 0 &&
        safe_path_open(path, O_RDONLY | O_NONBLOCK, 0, &reader, NULL) ==
            ST_OK) {
        char last;
        if (pread(reader, &last, 1, info.st_size - 1) == 1 && last != '\n') {
            (void)write_all(*ret, "\n", 1);
        }
        (void)close(reader);
    }
    return st;
}

enum status log_file_open(const char *path, mode_t mode, int fallback, int *ret,
                          struct fault *reterr)
{
    struct fault why;
    if (!has_refused_link(path, &why)) {
        return open_file(path, mode, ret, reterr);
    }
    warn_of_link(path, &why);
    *ret = fcntl(fallback, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    return *ret >= 0 ? ST_OK
                     : fault_sys(reterr, errno, "cannot open '%s'", path);
}

static struct followed *find(int fd)
{
    for (size_t i = 0; i < followed_count; i++) {
        if (followed[i].fd == fd) {
            return &followed[i];
        }
    }
    return NULL;
}

void log_file_follow(int fd, const char *path, mode_t mode, int fallback)
{
    struct stat info;
    const bool is_refused = has_refused_link(path, NULL);
    /* What /dev/stderr names changes during a capture (stderr.h). */
    if ((is_refused || (fstat(fd, &info) == 0 && S_ISREG(info.st_mode))) &&
        strcmp(path, "/dev/stderr") != 0) {
        must(followed_count < count_of(followed));
        struct followed *f = &followed[followed_count++];
        *f = (struct followed){fd, fallback, is_refused, mode, ""};
        (void)snprintf(f->path, sizeof f->path, "%s", path);
    }
}

bool log_file_is_followed(int fd)
{
    return find(fd) != NULL && !find(fd)->is_refused;
}

/* After the rename, logrotate creates the next file. If that exists already, it
 * fails, and moves the file's lines out of the rotation. */
static void await_creation(const char *path)
{
    for (int ms = 0; ms < CREATE_WAIT_MS && access(path, F_OK) != 0;
         ms += CREATE_POLL_MS) {
        (void)poll(NULL, 0, CREATE_POLL_MS);
    }
}

static bool replace(int fd, int next)
{
    return (fd == STDERR_FILENO ? stderr_replace(next)
                                : dup3(next, fd, O_CLOEXEC)) >= 0;
}

bool log_file_reopen(int fd, bool waits)
{
    struct followed *f = find(fd);
    struct stat old, named;
    struct fault why;
    int next;
    if (f == NULL || fstat(real_fd(fd), &old) != 0 ||
        (stat(f->path, &named) == 0 && named.st_ino == old.st_ino &&
         named.st_dev == old.st_dev)) {
        return true;
    }
    if (has_refused_link(f->path, &why)) {
        if (!f->is_refused && replace(fd, f->fallback)) {
            f->is_refused = true;
            warn_of_link(f->path, &why);
        }
        return true;
    }
    if (waits && !f->is_refused) {
        await_creation(f->path);
    }
    if (open_file(f->path, f->mode, &next, NULL) != ST_OK) {
        return f->is_refused || old.st_nlink > 0;
    }
    const bool is_replaced = replace(fd, next);
    (void)close(next);
    f->is_refused &= !is_replaced;
    return is_replaced || old.st_nlink > 0;
}
