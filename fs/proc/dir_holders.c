/* Reading the /proc links of a process blocks while that process closes a file
 * in execve(), on any mount. The scan therefore pauses until execve() is over.
 * If the process hangs there, the scan reports every directory as in use. */

#include "fs/proc/dir_holders.h"

#include <fcntl.h>
#include <linux/limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "fs/proc/procfs.h"
#include "lib/base/array.h"
#include "lib/base/clock.h"
#include "lib/base/hmap.h"
#include "lib/base/mount_table.h"
#include "lib/base/text.h"

#define PAUSE_NS   2000000
#define PAUSES_MAX 250 /* per scan */

void fs_holders_add(struct fs_look *look, uint64_t id, struct bytes name,
                    struct bytes path)
{
    if (look->count == look->capacity) {
        array_grow(look->at, look->count, look->capacity);
        look->names =
            xrealloc(look->names, look->capacity * sizeof *look->names);
    }
    look->at[look->count] =
        (struct fs_looked_at){.id = id, .path = hash_bytes(path, 0)};
    look->names[look->count++] = hash_bytes(name, 0);
}

void fs_holders_clear(struct fs_look *look)
{
    free(look->at);
    free(look->names);
    *look = (struct fs_look){.hung = look->hung, .holder = look->holder};
}

/* Compares hashes, or directories by the ID with which they begin. */
static int compare(const void *a, const void *b)
{
    const uint64_t x = *(const uint64_t *)a;
    const uint64_t y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static struct fs_looked_at *find(const struct fs_look *look, uint64_t id)
{
    return bsearch(&id, look->at, look->count, sizeof *look->at, compare);
}

bool fs_holders_have(const struct fs_look *look, uint64_t id)
{
    const struct fs_looked_at *at = find(look, id);
    return at != NULL && at->held;
}

static void found(struct fs_look *look, uint64_t id)
{
    struct fs_looked_at *at = find(look, id);
    if (at != NULL && !at->held) {
        at->held = true;
        look->held_count++;
    }
}

static bool has_name(const struct fs_look *look, const char *name, size_t size)
{
    const uint64_t hash =
        hash_bytes((struct bytes){(const uint8_t *)name, size}, 0);
    return bsearch(&hash, look->names, look->count, sizeof hash, compare) !=
           NULL;
}

/* The kernel appends a mark to the name if it has dropped that name. */
static bool ends_in_name(const struct fs_look *look, const char *path)
{
    static const char mark[] = " (deleted)";
    const size_t mark_size = sizeof mark - 1;
    const char *name = strrchr(path, '/') + 1;
    const size_t size = strlen(name);
    return has_name(look, name, size) ||
           (size > mark_size && strcmp(name + size - mark_size, mark) == 0 &&
            has_name(look, name, size - mark_size));
}

/* Marks the directory that a link in /proc points to as held. The link is
 * followed only if its target ends in the name of a directory in `look`.
 * Returns true if it is an inotify or fanotify descriptor. */
static bool check_link(struct fs_look *look, dev_t device, int directory,
                       const char *link)
{
    char text[PATH_MAX];
    struct statx stx;
    const ssize_t size = readlinkat(directory, link, text, sizeof text - 1);
    text[size > 0 ? size : 0] = '\0';
    if (text[0] == '/' && ends_in_name(look, text) &&
        statx(directory, link, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, STATX_INO,
              &stx) == 0 &&
        makedev(stx.stx_dev_major, stx.stx_dev_minor) == device) {
        found(look, stx.stx_ino);
    }
    return strcmp(text, "anon_inode:inotify") == 0 ||
           strcmp(text, "anon_inode:[fanotify]") == 0;
}

static void check_process(struct fs_look *look, dev_t device, uint32_t process)
{
    struct fs_proc fds = fs_proc_open(process, "fd");
    (void)check_link(look, device, fds.fd, "../cwd");
    (void)check_link(look, device, fds.fd, "../root");
    for (uint32_t fd; fs_proc_next_id(&fds, &fd);) {
        char link[16];
        (void)snprintf(link, sizeof link, "%u", fd);
        if (check_link(look, device, fds.fd, link)) {
            struct fs_proc info = fs_proc_open_fdinfo(process, fd);
            for (struct fs_mark m; fs_proc_next_mark(&info, &m);) {
                found(look, m.device == device ? m.inode : 0);
            }
            fs_proc_close(&info);
        }
    }
    fs_proc_close(&fds);
}

/* Marks the directory at `root` followed by `rest` as held. `root` is from a
 * mount table, where a name that the kernel has dropped ends in "//deleted". */
static void found_path(struct fs_look *look, const char *root, const char *rest)
{
    char path[PATH_MAX];
    const char *mark = strstr(root, "//");
    (void)snprintf(path, sizeof path, "/%.*s%s",
                   mark != NULL ? (int)(mark - root) : PATH_MAX, root, rest);
    if (!ends_in_name(look, path)) {
        return;
    }
    const uint64_t hash = hash_bytes(bytes_of(path + strspn(path, "/")), 0);
    for (size_t i = 0; i < look->count; i++) {
        if (look->at[i].path == hash) {
            found(look, look->at[i].id);
        }
    }
}

/* `seen` lists the mount namespaces that this scan has read. */
static void check_mounts(struct fs_look *look, uint32_t process,
                         struct buf *seen)
{
    struct stat space;
    if (!fs_proc_stat(process, "ns/mnt", &space) ||
        (seen->size > 0 && memmem(seen->data, seen->size, &space.st_ino,
                                  sizeof space.st_ino) != NULL)) {
        return;
    }
    struct buf own = {0}; /* the mount point and root of each of our mounts */
    struct fs_proc table = fs_proc_open(process, "mountinfo");
    struct mount_entry e;
    for (char *line; (line = fs_proc_next(&table, '\n')) != NULL &&
                     mount_entry_parse(line, &e);) {
        for (size_t at = 0; at < own.size;) {
            const char *point = (const char *)own.data + at;
            const size_t size = strlen(point);
            const char *root = point + size + 1;
            if (strncmp(e.point, point, size) == 0 && e.point[size] == '/') {
                found_path(look, root, e.point + size);
            }
            at += size + strlen(root) + 2;
        }
        if (e.device == look->device) {
            found_path(look, e.root, "");
            buf_printf(&own, "%s%c%s%c", e.point, 0, e.root, 0);
        }
        /* A process in a chroot sees only a part of its namespace. */
        if (strcmp(e.point, "/") == 0) {
            buf_append(seen, (struct bytes){(const uint8_t *)&space.st_ino,
                                            sizeof space.st_ino});
        }
    }
    fs_proc_close(&table);
    buf_fini(&own);
}

/* Starts with the last scan's main holder, and stops once all directories are
 * known to be held, so that a lasting watcher causes no search of the rest. */
void fs_holders_look(struct fs_look *look)
{
    static const struct timespec pause = {.tv_nsec = PAUSE_NS};
    /* Do not wait again for the process that hung in the last scan. */
    const long hung = look->hung;
    const int64_t began_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID);
    struct fs_proc all = fs_proc_open(0, "");
    struct buf namespaces = {0};
    unsigned pauses = 0;
    size_t most = 0;
    qsort(look->at, look->count, sizeof *look->at, compare);
    qsort(look->names, look->count, sizeof *look->names, compare);
    look->hung = 0;
    for (uint32_t id = look->holder;
         look->hung == 0 && look->held_count < look->count &&
         (id != 0 || fs_proc_next_id(&all, &id));
         id = 0) {
        const size_t before = look->held_count;
        while (look->hung == 0 && fs_proc_memory(id) == FS_MEMORY_EXECVE) {
            look->hung = id == hung || pauses++ >= PAUSES_MAX ? id : 0;
            (void)nanosleep(&pause, NULL);
        }
        if (look->hung == 0) {
            check_process(look, look->device, id);
            check_mounts(look, id, &namespaces);
        }
        if (look->held_count - before > most) {
            most = look->held_count - before;
            look->holder = id;
        }
    }
    for (size_t i = 0; look->hung != 0 && i < look->count; i++) {
        look->at[i].held = true;
    }
    fs_proc_close(&all);
    buf_fini(&namespaces);
    look->cpu_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID) - began_ns;
}
