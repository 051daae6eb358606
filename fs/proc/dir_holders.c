/* Who holds a directory: /proc shows working directories, open descriptors and
 * marks of inotify and fanotify (proc_pid_fdinfo(5)), of all processes that the
 * node's pid namespace has.  Nothing here asks a filesystem: neither ours,
 * which would have to answer, nor one whose server is gone.  The links of who
 * is in execve() wait for whatever mount it closes a file of: it is looked at
 * when that is over, and may hold all if it hangs there. */

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "fs/core/internal.h"
#include "fs/notify/empty_dirs.h"

#define PAUSE_NS   2000000
#define PAUSES_MAX 250 /* of one look */

struct search {
    struct fs_look *look;
    uint32_t major, minor; /* of the mount's device */
    int process;           /* its directory in /proc */
    unsigned pauses;
};

static void found(const struct search *s, uint64_t id)
{
    for (size_t i = 0; i < s->look->count; i++) {
        s->look->at[i].held |= s->look->at[i].id == id;
    }
}

/* A link to a directory: only one that has such a name is followed. */
static void see_link(const struct search *s, const char *link, const char *text)
{
    const char *name = strrchr(text, '/');
    struct statx stx;
    for (size_t i = 0; name != NULL && i < s->look->count; i++) {
        const char *wanted = s->look->at[i].name;
        if (strncmp(name + 1, wanted, strlen(wanted)) != 0) {
            continue;
        }
        if (statx(s->process, link, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT,
                  STATX_INO, &stx) == 0 &&
            stx.stx_dev_major == s->major && stx.stx_dev_minor == s->minor) {
            found(s, stx.stx_ino);
        }
        return;
    }
}

/* "inotify wd:1 ino:HEX sdev:HEX …", "fanotify ino:HEX sdev:HEX …" */
static void see_marks(const struct search *s, const char *fd)
{
    char path[64];
    char line[512];
    (void)snprintf(path, sizeof path, "fdinfo/%.32s", fd);
    const int info = openat(s->process, path, O_RDONLY | O_CLOEXEC);
    FILE *f = info < 0 ? NULL : fdopen(info, "r");
    while (f != NULL && fgets(line, sizeof line, f) != NULL) {
        const char *ino = strstr(line, " ino:");
        const char *device = strstr(line, " sdev:");
        if (ino != NULL && device != NULL &&
            strtoul(device + 6, NULL, 16) ==
                ((unsigned long)s->major << 20 | s->minor)) {
            found(s, strtoull(ino + 5, NULL, 16));
        }
    }
    if (f != NULL) {
        (void)fclose(f);
    } else if (info >= 0) {
        (void)close(info);
    }
}

static void see(const struct search *s, const char *link, const char *fd)
{
    char text[4096];
    const ssize_t size = readlinkat(s->process, link, text, sizeof text - 1);
    if (size <= 0) {
        return;
    }
    text[size] = '\0';
    if (text[0] == '/') {
        see_link(s, link, text);
    } else if (fd != NULL && (strcmp(text, "anon_inode:inotify") == 0 ||
                              strcmp(text, "anon_inode:[fanotify]") == 0)) {
        see_marks(s, fd);
    }
}

/* It has memory, and no program in it yet. */
static bool may_begin(int process)
{
    char text[128]; /* "SIZE RESIDENT SHARED TEXT …" */
    unsigned long pages[4];
    const int fd = openat(process, "statm", O_RDONLY | O_CLOEXEC);
    const ssize_t size = fd < 0 ? 0 : read(fd, text, sizeof text - 1);
    text[size > 0 ? size : 0] = '\0';
    if (fd >= 0) {
        (void)close(fd);
    }
    char *at = text;
    for (size_t i = 0; i < count_of(pages); i++) {
        pages[i] = strtoul(at, &at, 10);
    }
    return pages[0] > 0 && pages[3] == 0;
}

/* Who hung at the last look is not waited for again. */
static bool hangs_in_execve(struct search *s, bool hung)
{
    static const struct timespec pause = {.tv_nsec = PAUSE_NS};
    while (may_begin(s->process)) {
        if (hung || s->pauses++ >= PAUSES_MAX) {
            return true;
        }
        (void)nanosleep(&pause, NULL);
    }
    return false;
}

/* It is in execve(), and keeps where it is. */
static void see_none(const struct search *s)
{
    for (size_t i = 0; i < s->look->count; i++) {
        s->look->at[i].held = true;
    }
}

static void see_process(const struct search *s)
{
    char link[64];
    const int fds =
        openat(s->process, "fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *d = fds < 0 ? NULL : fdopendir(fds);
    const struct dirent *e;
    see(s, "cwd", NULL);
    see(s, "root", NULL);
    while (d != NULL && (e = readdir(d)) != NULL) {
        if (e->d_name[0] != '.') {
            (void)snprintf(link, sizeof link, "fd/%.32s", e->d_name);
            see(s, link, e->d_name);
        }
    }
    if (d != NULL) {
        (void)closedir(d);
    } else if (fds >= 0) {
        (void)close(fds);
    }
}

void fs_holders_look(struct fs_look *look)
{
    struct statx stx;
    struct search s = {.look = look};
    DIR *d = opendir("/proc");
    const struct dirent *e;
    if (statx(AT_FDCWD, look->mount_point, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT,
              STATX_TYPE, &stx) == 0) {
        s.major = stx.stx_dev_major;
        s.minor = stx.stx_dev_minor;
    }
    const long hung = look->hung;
    look->hung = 0;
    while (look->hung == 0 && d != NULL && (e = readdir(d)) != NULL) {
        if (e->d_name[0] < '1' || e->d_name[0] > '9') {
            continue;
        }
        s.process =
            openat(dirfd(d), e->d_name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (s.process < 0) {
            continue;
        }
        const long process = strtol(e->d_name, NULL, 10);
        if (hangs_in_execve(&s, process == hung)) {
            look->hung = process;
            see_none(&s);
        } else {
            see_process(&s);
        }
        (void)close(s.process);
    }
    if (d != NULL) {
        (void)closedir(d);
    }
}
