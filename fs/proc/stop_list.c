/* A file has an int64_t time by CLOCK_BOOTTIME, at which all its processes
 * existed, and then their IDs. */

#include "fs/proc/stop_list.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "fs/proc/procfs.h"
#include "fs/proc/system.h"
#include "lib/base/clock.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"

#define DIRECTORY "/dev/shm"
/* A name has the pid namespace, the owner and a random part. */
#define OURS      "keelfs-stopped-%" PRIu64 "-"
#define OWNED     OURS "%016" PRIx64 "-"
#define BYTES_MAX (16 << 20)

void fs_stop_list_write(struct fs_stop_list *l, uint64_t owner,
                        const struct buf *processes)
{
    const int64_t now_ns = clock_ns(CLOCK_BOOTTIME);
    if (l->path[0] == '\0') {
        (void)snprintf(l->path, sizeof l->path, DIRECTORY "/" OWNED "XXXXXX",
                       fs_proc_pid_namespace(), owner);
        l->fd = mkostemp(l->path, O_CLOEXEC);
        if (l->fd < 0) {
            *l = (struct fs_stop_list){0};
            return;
        }
        (void)flock(l->fd, LOCK_EX);
    }
    /* A list only grows. */
    (void)!pwrite(l->fd, &now_ns, sizeof now_ns, 0);
    (void)!pwrite(l->fd, processes->data, processes->size, sizeof now_ns);
}

void fs_stop_list_close(struct fs_stop_list *l, bool removes)
{
    if (l->path[0] != '\0') {
        if (removes) {
            (void)unlink(l->path);
        }
        (void)close(l->fd);
    }
    *l = (struct fs_stop_list){0};
}

/* Anybody can create files there, so another user's is never believed. */
static bool is_own_list(int directory, const char *name, const char *prefix)
{
    struct stat file;
    return strncmp(name, prefix, strlen(prefix)) == 0 &&
           fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) == 0 &&
           S_ISREG(file.st_mode) && file.st_uid == geteuid() &&
           (file.st_mode & (S_IRWXG | S_IRWXO)) == 0 && file.st_nlink == 1;
}

void fs_stop_list_remove_others(const struct fs_stop_list *own, uint64_t owner)
{
    char prefix[sizeof own->path];
    scoped_dir dir = dir_open(DIRECTORY);
    (void)snprintf(prefix, sizeof prefix, OWNED, fs_proc_pid_namespace(),
                   owner);
    dir_each (name, &dir) {
        if (is_own_list(dir.fd, name, prefix) &&
            strcmp(name, basename(own->path)) != 0) {
            (void)unlinkat(dir.fd, name, 0);
        }
    }
}

static void add_survivors(int fd, bool (*is_stopped)(uint32_t process),
                          struct buf *to)
{
    scoped_buf list = {0};
    int64_t written_ns;
    uint32_t id;
    if (file_read_rest(fd, &list, BYTES_MAX) != 0 ||
        list.size < sizeof written_ns) {
        return;
    }
    memcpy(&written_ns, list.data, sizeof written_ns);
    for (size_t at = sizeof written_ns; at + sizeof id <= list.size;
         at += sizeof id) {
        memcpy(&id, list.data + at, sizeof id);
        /* A younger process has only got the same ID. */
        if (is_stopped(id) &&
            fs_process_is_older(fs_proc_living_thread(id),
                                clock_ns(CLOCK_BOOTTIME) - written_ns)) {
            buf_append(to, (struct bytes){list.data + at, sizeof id});
        }
    }
}

/* The IDs of another pid namespace would name other processes. */
void fs_stop_list_read_abandoned(bool (*is_stopped)(uint32_t process),
                                 bool tidies, struct buf *ret)
{
    char prefix[64];
    scoped_dir dir = dir_open(DIRECTORY);
    (void)snprintf(prefix, sizeof prefix, OURS, fs_proc_pid_namespace());
    dir_each (name, &dir) {
        const int fd =
            is_own_list(dir.fd, name, prefix)
                ? openat(dir.fd, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC)
                : -1;
        if (fd < 0) {
            continue;
        }
        if (flock(fd, LOCK_SH | LOCK_NB) == 0) {
            const size_t before = ret->size;
            add_survivors(fd, is_stopped, ret);
            if (tidies && ret->size == before) {
                (void)unlinkat(dir.fd, name, 0);
            }
        }
        (void)close(fd);
    }
}
