/* What processes are and have.  All of this runs on the loop's thread, while
 * they may wait for it: fs/proc/procfs.h says what may be read then. */

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "fs/proc/procfs.h"
#include "fs/proc/system.h"
#include "lib/base/must.h"

/* The number in a line of "status", or `unknown`. */
static uint64_t status_of(uint32_t thread, const char *name, int base,
                          uint64_t unknown)
{
    struct fs_proc p = fs_proc_open_thread(thread, "status");
    const char *text = fs_proc_find(&p, name);
    const uint64_t ret = *text != '\0' ? strtoull(text, NULL, base) : unknown;
    fs_proc_close(&p);
    return ret;
}

/* Signal 0 finds a thread only by the group it is in. */
static bool is_in_group(uint32_t thread, uint32_t group)
{
    return syscall(SYS_tgkill, group, thread, 0) == 0 || errno == EPERM;
}

/* The file in /proc costs more than all the rest of a request, so where a
 * thread was is tried first. */
static uint32_t thread_group(uint32_t thread)
{
    static _Thread_local struct {
        uint32_t thread, group;
    } seen[256];
    const size_t at = thread % count_of(seen);
    if (seen[at].thread == thread && is_in_group(thread, seen[at].group)) {
        return seen[at].group;
    }
    if (is_in_group(thread, thread)) {
        return thread;
    }
    seen[at].thread = thread;
    seen[at].group = (uint32_t)status_of(thread, "Tgid:", 10, thread);
    return seen[at].group;
}

/* A deadly signal is pending as SIGKILL in every thread of its group. */
static bool is_dying(uint32_t thread)
{
    const uint64_t deadly = 1ULL << (SIGKILL - 1);
    return (status_of(thread, "SigPnd:", 16, deadly) & deadly) != 0;
}

static uint32_t parent(uint32_t group)
{
    return (uint32_t)status_of(group, "PPid:", 10, 0);
}

static uint32_t newest(void)
{
    static _Thread_local struct fs_proc last; /* open for good */
    char text[16] = "";
    if (last.fd == 0) {
        last = fs_proc_open(0, "sys/kernel/ns_last_pid");
    }
    (void)!pread(last.fd, text, sizeof text - 1, 0);
    return (uint32_t)strtoul(text, NULL, 10);
}

static bool was_killed(uint32_t thread)
{
    static const uint64_t exiting = 4; /* PF_EXITING */
    /* A process that exits has given up its memory, and is not in execve(). */
    if (fs_proc_memory(thread) != FS_MEMORY_NONE) {
        return false;
    }
    struct fs_proc p = fs_proc_open_thread(thread, "stat");
    const char *stat = fs_proc_next(&p, '\0');
    stat = stat != NULL ? strrchr(stat, ')') : NULL; /* the end of field 2 */
    const bool killed = (fs_proc_column(stat, 9 - 2) & exiting) != 0 &&
                        (fs_proc_column(stat, 52 - 2) & 0x7f) != 0;
    fs_proc_close(&p);
    return killed;
}

/* --- children --- */

/* Its directory's time is when somebody first looked there: no sooner than it
 * began. */
static bool is_younger(uint32_t process, int64_t age_ns)
{
    const int64_t tick_ns = 1000000000LL / sysconf(_SC_CLK_TCK);
    struct stat found;
    struct timespec now;
    (void)clock_gettime(CLOCK_REALTIME, &now);
    return fs_proc_stat(process, "", &found) &&
           (now.tv_sec - found.st_ctim.tv_sec) * 1000000000LL + now.tv_nsec -
                   found.st_ctim.tv_nsec <=
               age_ns + 2 * tick_ns;
}

/* The last ones, which are the newest. */
static size_t children_of_thread(uint32_t group, uint32_t thread,
                                 int64_t age_ns, uint32_t *ret, size_t max)
{
    char name[48];
    size_t all = 0, count = 0;
    (void)snprintf(name, sizeof name, "task/%u/children", thread);
    struct fs_proc p = fs_proc_open_thread(group, name);
    for (const char *word; (word = fs_proc_next(&p, ' ')) != NULL;) {
        ret[all++ % max] = (uint32_t)strtoul(word, NULL, 10);
    }
    fs_proc_close(&p);
    for (size_t i = 0; i < all && i < max; i++) {
        if (is_younger(ret[i], age_ns)) {
            ret[count++] = ret[i];
        }
    }
    return count;
}

static size_t children(uint32_t group, int64_t age_ns, uint32_t *ret,
                       size_t max)
{
    struct stat tasks;
    size_t count = children_of_thread(group, group, age_ns, ret, max);
    if (!fs_proc_stat(group, "task", &tasks) || tasks.st_nlink <= 3) {
        return count; /* one thread */
    }
    struct fs_proc threads = fs_proc_open_thread(group, "task");
    for (uint32_t id; count < max && fs_proc_next_id(&threads, &id);) {
        if (id != group) {
            count +=
                children_of_thread(group, id, age_ns, ret + count, max - count);
        }
    }
    fs_proc_close(&threads);
    return count;
}

/* --- descriptors --- */

/* The device of a mount that the process sees; 0: it sees none of that id. */
static uint64_t device_of(uint32_t group, uint64_t mount)
{
    char id[24];
    (void)snprintf(id, sizeof id, "%llu ", (unsigned long long)mount);
    struct fs_proc p = fs_proc_open(group, "mountinfo");
    char *at = fs_proc_find(&p, id); /* "ID PARENT MAJOR:MINOR ..." */
    (void)strtoul(at, &at, 10);
    const unsigned high = (unsigned)strtoul(at, &at, 10);
    const unsigned low = (unsigned)strtoul(at + strspn(at, ":"), NULL, 10);
    fs_proc_close(&p);
    return makedev(high, low);
}

/* A descriptor that may be of a file on the device. */
struct sighting {
    uint32_t group;
    int descriptor;  /* -1: all of the group's have come */
    uint64_t number; /* of the file; 0: it was not looked at */
};

/* By what costs least to see.  `follows`: its link may be followed. */
static bool may_be_of(int directory, const struct fs_file *file, bool follows,
                      struct sighting *s)
{
    const mode_t rights = S_IRUSR | S_IWUSR;
    char name[16];
    struct statx found;
    struct stat link;
    (void)snprintf(name, sizeof name, "%d", s->descriptor);
    if (!follows) {
        return file->rights == 0 ||
               (fstatat(directory, name, &link, AT_SYMLINK_NOFOLLOW) == 0 &&
                (link.st_mode & rights) == file->rights);
    }
    if (statx(directory, name, AT_STATX_DONT_SYNC, STATX_TYPE | STATX_INO,
              &found) != 0) {
        return errno != ENOENT;
    }
    s->number = found.stx_ino;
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
    struct fs_proc fds = fs_proc_open_thread(group, "fd");
    const bool denied = fds.error == EACCES || fds.error == EPERM;
    for (uint32_t fd; fs_proc_next_id(&fds, &fd);) {
        struct sighting s = {.group = group, .descriptor = (int)fd};
        if (may_be_of(fds.fd, file, follows, &s)) {
            add_sighting(to, s);
        }
    }
    fs_proc_close(&fds);
    if (!denied) {
        add_sighting(to, (struct sighting){.group = group, .descriptor = -1});
    }
    return !denied;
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
    if (s->number != 0 && s->number != file->number) {
        return false;
    }
    struct fs_proc p = fs_proc_open_fdinfo(s->group, (uint32_t)s->descriptor);
    ret->offset = strtoll(fs_proc_find(&p, "pos:"), NULL, 10);
    ret->flags = (int)strtol(fs_proc_find(&p, "flags:"), NULL, 8);
    const uint64_t mount = strtoull(fs_proc_find(&p, "mnt_id:"), NULL, 10);
    const uint64_t number = strtoull(fs_proc_find(&p, "ino:"), NULL, 10);
    fs_proc_close(&p);
    if (number != file->number) {
        return false;
    }
    const uint64_t device =
        file->device == 0 || s->number != 0 ? 0 : device_of(s->group, mount);
    return (device == 0 || device == file->device) &&
           (file->rights == 0 || fs_rights_of(ret->flags) == file->rights);
}

static size_t descriptors(uint32_t group, const struct fs_file *file,
                          struct fs_descriptor *ret, size_t max)
{
    struct buf own = {.size = 0};
    struct buf *seen = file->seen != NULL ? file->seen : &own;
    size_t count = 0;
    if (sightings_of(seen, group) == NULL) {
        /* A process that waits for our answer begins no execve() before. */
        const bool follows =
            file->waits && fs_proc_memory(group) != FS_MEMORY_EXECVE;
        seen = follows ? seen : &own; /* else it is of this file's rights */
        count = look(group, file, follows, seen) ? 0 : FS_UNSEEN;
    }
    for (const struct sighting *s = sightings_of(seen, group);
         s != NULL && s->descriptor >= 0 && count < max; s++) {
        count += is_of(s, file, &ret[count]);
    }
    buf_fini(&own);
    return count;
}

/* --- system calls --- */

#define SYSCALL_SIZE 256

/* This does not wait.  The file is guarded by a lock that only an execve() in
 * the thread's group takes, when all its other threads are gone; and a thread
 * whose request was read goes nowhere before the answer, not even killed. */
static const char *syscall_of(uint32_t thread, char ret[SYSCALL_SIZE])
{
    struct fs_proc p = fs_proc_open_thread(thread, "syscall");
    (void)snprintf(ret, SYSCALL_SIZE, "%s", fs_proc_find(&p, ""));
    fs_proc_close(&p);
    return ret;
}

static bool is_writing(uint32_t thread)
{
    char text[SYSCALL_SIZE];
    return fs_syscall_writes(syscall_of(thread, text));
}

static int opens(uint32_t thread)
{
    char text[SYSCALL_SIZE];
    return fs_syscall_opens(syscall_of(thread, text));
}

static enum fs_makes makes(uint32_t thread)
{
    char text[SYSCALL_SIZE];
    return *syscall_of(thread, text) != '\0' ? fs_syscall_makes(text)
                                             : FS_MAKES_NONE;
}

static bool stats_path(uint32_t thread, bool unseen)
{
    char text[SYSCALL_SIZE];
    return *syscall_of(thread, text) != '\0' &&
           fs_syscall_stats_path(text, unseen);
}

static int64_t awake_ns(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    return now.tv_sec * 1000000000LL + now.tv_nsec;
}

const struct fs_system fs_system_real = {.awake_ns = awake_ns,
                                         .groups = fs_read_groups,
                                         .capabilities = fs_read_capabilities,
                                         .thread_group = thread_group,
                                         .is_dying = is_dying,
                                         .is_writing = is_writing,
                                         .opens = opens,
                                         .makes = makes,
                                         .stats_path = stats_path,
                                         .parent = parent,
                                         .children = children,
                                         .newest = newest,
                                         .descriptors = descriptors,
                                         .was_killed = was_killed};
