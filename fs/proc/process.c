/* What processes are and have: asked of /proc.
 *
 * All of this runs on the loop's thread, while processes may wait for its
 * answers.  Nothing here may send a request to a mount, ours or a dead one.
 * And nothing may need a lock that a process keeps while it closes files: one
 * in execve() has kcmp(2) wait, and its links (fd/N, cwd), "stat", and whatever
 * shows its memory.  "status", "statm", "mountinfo" and the "fdinfo" of files
 * never do; that of an epoll waits while one of what it has is polled, which is
 * not by us after fs_replay_first_poll().
 */

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "fs/core/internal.h"

#define TEXT_MAX 4096

/* The file's text; false: it cannot be read. */
static bool read_text(const char *path, char *ret, size_t size)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    const ssize_t count = read(fd, ret, size - 1);
    (void)close(fd);
    ret[count > 0 ? count : 0] = 0;
    return count > 0;
}

/* In a pid namespace without a /proc of its own the numbers are others'. */
static bool is_ours(void)
{
    static int ours = -1;
    if (ours < 0) {
        char text[16];
        const ssize_t size = readlink("/proc/self", text, sizeof text - 1);
        text[size > 0 ? size : 0] = 0;
        ours = strtol(text, NULL, 10) == (long)getpid() ? 1 : 0;
    }
    return ours == 1;
}

static bool read_of(uint32_t process, const char *name, char *ret, size_t size)
{
    char path[300];
    (void)snprintf(path, sizeof path, "/proc/%u/%s", process, name);
    return is_ours() && read_text(path, ret, size);
}

/* The line "name:\tvalue" of a text of /proc. */
static uint64_t line_of(const char *text, const char *name, int base)
{
    const char *at = strstr(text, name);
    return at == NULL ? 0 : strtoull(at + strlen(name), NULL, base);
}

/* A field's number as proc_pid_stat(5) counts, of a text that begins with the
 * third: the one before may hold anything. */
static uint64_t field(const char *stat, int number)
{
    for (int at = 3; stat != NULL && at < number; at++) {
        stat = strchr(stat + 1, ' ');
    }
    return stat == NULL ? 0 : strtoull(stat, NULL, 10);
}

bool fs_status_may_begin(const char *text)
{
    return strstr(text, "\nThreads:") == NULL || /* cut off by many groups */
           (strstr(text, "\nVmExe:") != NULL &&
            line_of(text, "\nVmExe:\t", 10) == 0);
}

uint32_t fs_process_parent(uint32_t group)
{
    char text[TEXT_MAX];
    return read_of(group, "status", text, sizeof text)
               ? (uint32_t)line_of(text, "\nPPid:\t", 10)
               : 0;
}

uint32_t fs_process_newest(void)
{
    static int fd = -2; /* open for good */
    char text[16];
    if (fd == -2) {
        fd = open("/proc/sys/kernel/ns_last_pid", O_RDONLY | O_CLOEXEC);
    }
    const ssize_t size = fd < 0 ? 0 : pread(fd, text, sizeof text - 1, 0);
    text[size > 0 ? size : 0] = 0;
    return (uint32_t)strtoul(text, NULL, 10);
}

/* Its memory has a program: it neither ends, nor closes files in execve().
 * "status" says so too, among much that takes longer to make. */
static bool has_program(uint32_t thread)
{
    char text[128]; /* "SIZE RESIDENT SHARED TEXT …" */
    return read_of(thread, "statm", text, sizeof text) && field(text, 6) > 0;
}

bool fs_process_was_killed(uint32_t thread)
{
    static const uint64_t exiting = 4; /* PF_EXITING */
    char text[TEXT_MAX];
    /* Who is ending has given up its memory, and is not in execve(). */
    if (has_program(thread) || !read_of(thread, "status", text, sizeof text) ||
        fs_status_may_begin(text) || strstr(text, "\nVmSize:") != NULL ||
        !read_of(thread, "stat", text, sizeof text)) {
        return false;
    }
    const char *name_end = strrchr(text, ')');
    const char *stat = name_end == NULL ? NULL : name_end + 1;
    return (field(stat, 9) & exiting) != 0 && (field(stat, 52) & 0x7f) != 0;
}

/* Its directory's time is when somebody first looked there: no sooner than it
 * began. */
static bool is_younger(uint32_t process, int64_t age_ns)
{
    const int64_t tick_ns = 1000000000LL / sysconf(_SC_CLK_TCK);
    char path[32];
    struct statx found;
    struct timespec now;
    (void)snprintf(path, sizeof path, "/proc/%u", process);
    (void)clock_gettime(CLOCK_REALTIME, &now);
    return statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_CTIME, &found) ==
               0 &&
           (now.tv_sec - found.stx_ctime.tv_sec) * 1000000000LL + now.tv_nsec -
                   found.stx_ctime.tv_nsec <=
               age_ns + 2 * tick_ns;
}

/* The last ones, which are the newest. */
static size_t children_of_thread(uint32_t group, const char *thread,
                                 int64_t age_ns, uint32_t *ret, size_t max)
{
    char path[64];
    (void)snprintf(path, sizeof path, "/proc/%u/task/%s/children", group,
                   thread);
    FILE *f = fopen(path, "re");
    char *word = NULL;
    size_t capacity = 0, all = 0, count = 0;
    while (f != NULL && getdelim(&word, &capacity, ' ', f) > 0) {
        ret[all++ % max] = (uint32_t)strtoul(word, NULL, 10);
    }
    for (size_t i = 0; i < all && i < max; i++) {
        if (is_younger(ret[i], age_ns)) {
            ret[count++] = ret[i];
        }
    }
    free(word);
    if (f != NULL) {
        (void)fclose(f);
    }
    return count;
}

size_t fs_process_children(uint32_t group, int64_t age_ns, uint32_t *ret,
                           size_t max)
{
    char path[32], thread[16];
    struct stat tasks;
    if (!is_ours()) {
        return 0;
    }
    (void)snprintf(path, sizeof path, "/proc/%u/task", group);
    (void)snprintf(thread, sizeof thread, "%u", group);
    size_t count = children_of_thread(group, thread, age_ns, ret, max);
    if (stat(path, &tasks) != 0 || tasks.st_nlink <= 3) {
        return count; /* one thread */
    }
    DIR *all = opendir(path);
    const struct dirent *e;
    while (all != NULL && count < max && (e = readdir(all)) != NULL) {
        if (e->d_name[0] != '.' && strcmp(e->d_name, thread) != 0) {
            count += children_of_thread(group, e->d_name, age_ns, ret + count,
                                        max - count);
        }
    }
    if (all != NULL) {
        (void)closedir(all);
    }
    return count;
}

/* The device of a mount that the process sees; 0: it sees none of that id. */
static uint64_t device_of(uint32_t group, uint64_t mount)
{
    char path[32];
    (void)snprintf(path, sizeof path, "/proc/%u/mountinfo", group);
    FILE *f = fopen(path, "re");
    char *line = NULL;
    size_t capacity = 0;
    uint64_t ret = 0;
    while (f != NULL && ret == 0 && getline(&line, &capacity, f) > 0) {
        char *at; /* "ID PARENT MAJOR:MINOR …" */
        if (strtoull(line, &at, 10) == mount) {
            (void)strtoul(at, &at, 10);
            const unsigned long number = strtoul(at, &at, 10);
            ret =
                makedev((unsigned int)number,
                        (unsigned int)strtoul(at + strspn(at, ":"), NULL, 10));
        }
    }
    free(line);
    if (f != NULL) {
        (void)fclose(f);
    }
    return ret;
}

/* A descriptor that may be of a file on the device. */
struct sighting {
    uint32_t group;
    int descriptor;  /* -1: all of the group's have come */
    uint64_t number; /* of the file; 0: it was not looked at */
};

/* By what costs least to see.  `follows`: its link may be followed. */
static bool may_be_of(int directory, const char *name,
                      const struct fs_file *file, bool follows,
                      uint64_t *ret_number)
{
    const mode_t rights = S_IRUSR | S_IWUSR;
    struct statx found;
    struct stat link;
    if (!follows) {
        return file->rights == 0 ||
               (fstatat(directory, name, &link, AT_SYMLINK_NOFOLLOW) == 0 &&
                (link.st_mode & rights) == file->rights);
    }
    if (statx(directory, name, AT_STATX_DONT_SYNC, STATX_TYPE | STATX_INO,
              &found) != 0) {
        return errno != ENOENT;
    }
    *ret_number = found.stx_ino;
    return S_ISREG(found.stx_mode) &&
           (file->device == 0 ||
            makedev(found.stx_dev_major, found.stx_dev_minor) == file->device);
}

static void add_sighting(struct buf *to, struct sighting s)
{
    buf_append(to, (struct bytes){(const uint8_t *)&s, sizeof s});
}

/* One system call for each descriptor.  False: it may not be asked. */
static bool look(uint32_t group, const struct fs_file *file, bool follows,
                 struct buf *to)
{
    _Alignas(8) char names[TEXT_MAX];
    char path[32];
    (void)snprintf(path, sizeof path, "/proc/%u/fd", group);
    const int all =
        is_ours() ? open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (all < 0) {
        return is_ours() && errno != EACCES && errno != EPERM;
    }
    ssize_t size;
    do {
        size = getdents64(all, names, sizeof names);
        for (ssize_t at = 0; at < size;) {
            const struct dirent64 *e = (const void *)(names + at);
            struct sighting s = {
                .group = group, .descriptor = (int)strtol(e->d_name, NULL, 10)};
            if (e->d_name[0] != '.' &&
                may_be_of(all, e->d_name, file, follows, &s.number)) {
                add_sighting(to, s);
            }
            at += e->d_reclen;
        }
        /* What was not filled was the last. */
    } while (size > (ssize_t)sizeof names / 2);
    (void)close(all);
    add_sighting(to, (struct sighting){.group = group, .descriptor = -1});
    return true;
}

/* The first of the group's; NULL: it was not looked at. */
static const struct sighting *sightings_of(const struct buf *seen,
                                           uint32_t group)
{
    const struct sighting *all = (const void *)seen->data;
    for (size_t i = 0; i < seen->size / sizeof *all; i++) {
        if (all[i].group == group) {
            return &all[i];
        }
    }
    return NULL;
}

mode_t fs_rights_of(int flags)
{
    static const mode_t rights[] = {[O_RDONLY] = S_IRUSR,
                                    [O_WRONLY] = S_IWUSR,
                                    [O_RDWR] = S_IRUSR | S_IWUSR,
                                    [O_ACCMODE] = 0};
    return rights[flags & O_ACCMODE];
}

static bool is_of(const struct sighting *s, const struct fs_file *file,
                  struct fs_descriptor *ret)
{
    char path[32], text[TEXT_MAX];
    if (s->number != 0 && s->number != file->number) {
        return false;
    }
    (void)snprintf(path, sizeof path, "fdinfo/%d", s->descriptor);
    if (!read_of(s->group, path, text, sizeof text) ||
        line_of(text, "\nino:\t", 10) != file->number) {
        return false;
    }
    *ret = (struct fs_descriptor){
        .flags = (int)line_of(text, "\nflags:\t", 8),
        .offset =
            (int64_t)strtoll(text + strcspn(text, "0123456789-"), NULL, 10)};
    const uint64_t device =
        file->device == 0 || s->number != 0
            ? 0
            : device_of(s->group, line_of(text, "\nmnt_id:\t", 10));
    return (device == 0 || device == file->device) &&
           (file->rights == 0 || fs_rights_of(ret->flags) == file->rights);
}

/* Who waits for our answer begins no execve() before. */
static bool may_follow_links(uint32_t group, const struct fs_file *file)
{
    char status[TEXT_MAX];
    return file->waits && (has_program(group) ||
                           (read_of(group, "status", status, sizeof status) &&
                            !fs_status_may_begin(status)));
}

size_t fs_process_descriptors(uint32_t group, const struct fs_file *file,
                              struct fs_descriptor *ret, size_t max)
{
    struct buf own = {.size = 0};
    struct buf *seen = file->seen != NULL ? file->seen : &own;
    size_t count = 0;
    if (sightings_of(seen, group) == NULL) {
        const bool follows = may_follow_links(group, file);
        seen = follows ? seen : &own; /* else it is of this file's rights */
        if (!look(group, file, follows, seen)) {
            return FS_UNSEEN;
        }
    }
    for (const struct sighting *s = sightings_of(seen, group);
         s != NULL && s->descriptor >= 0 && count < max; s++) {
        count += is_of(s, file, &ret[count]);
    }
    buf_fini(&own);
    return count;
}

uint64_t fs_process_device_of(const char *path)
{
    struct statx found;
    return statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_INO, &found) == 0
               ? makedev(found.stx_dev_major, found.stx_dev_minor)
               : 0;
}
