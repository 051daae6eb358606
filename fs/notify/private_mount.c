#include "fs/notify/private_mount.h"

#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/proc/procfs.h"
#include "lib/base/mount_table.h"

#define CHILD_STACK_SIZE 65536
#define RETRY_MS         1000 /* delay if the mount table cannot be read */

struct clone_job {
    const char *mount_point;
    char path[PATH_MAX]; /* the same, without symbolic links */
    bool allows_writes;  /* clear the read-only flag that the clone inherits */
    /* These two descriptors are replaced: by the cloned mount, and by the tree
     * that it is attached to, if any. */
    int fd, tree;
    char uid_map[32], gid_map[32]; /* empty without a user namespace */
};

static bool move_descriptor(int from, int to)
{
    const bool moved = from >= 0 && dup3(from, to, O_CLOEXEC) >= 0;
    if (from >= 0) {
        (void)close(from);
    }
    return moved;
}

/* Clones the mount into job->fd. */
static bool clone_mount(const struct clone_job *job)
{
    /* Mounts on the user's directories must not appear in the clone. */
    struct mount_attr private = {.propagation = MS_PRIVATE};
    struct mount_attr writable = {.attr_clr = MOUNT_ATTR_RDONLY};
    if (!move_descriptor(open_tree(AT_FDCWD, job->mount_point,
                                   OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC),
                         job->fd)) {
        return false;
    }
    (void)mount_setattr(job->fd, "", AT_EMPTY_PATH, &private, sizeof private);
    return !job->allows_writes ||
           mount_setattr(job->fd, "", AT_EMPTY_PATH, &writable,
                         sizeof writable) == 0;
}

/* Returns a new tmpfs that has the directory `path`, or -1. */
static int make_directories(char *path)
{
    const int context = fsopen("tmpfs", FSOPEN_CLOEXEC);
    if (context < 0) {
        return -1;
    }
    (void)fsconfig(context, FSCONFIG_CMD_CREATE, NULL, NULL, 0);
    const int root = fsmount(context, FSMOUNT_CLOEXEC, 0);
    (void)close(context);
    for (char *end = path; root >= 0 && end != NULL;) {
        end = strchr(end + 1, '/');
        if (end != NULL) {
            *end = '\0';
        }
        (void)mkdirat(root, path + 1, S_IRWXU); /* or attaching fails */
        if (end != NULL) {
            *end = '/';
        }
    }
    return root;
}

/* Attaches the clone to an empty tree, at the path of the mount point. Before
 * Linux 6.15 that is possible only in a namespace, which is the caller's own.
 * The tree is then cloned, so that it outlasts the namespace. */
static bool nest(struct clone_job *job)
{
    const int root = make_directories(job->path);
    const bool is_nested =
        root >= 0 && mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0 &&
        move_mount(root, "", AT_FDCWD, "/", MOVE_MOUNT_F_EMPTY_PATH) == 0 &&
        move_mount(job->fd, "", root, job->path + 1, MOVE_MOUNT_F_EMPTY_PATH) ==
            0 &&
        move_descriptor(open_tree(root, "",
                                  OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC |
                                      AT_EMPTY_PATH | AT_RECURSIVE),
                        job->tree) &&
        move_descriptor(openat(job->tree, job->path + 1, O_PATH | O_CLOEXEC),
                        job->fd);
    if (root >= 0) {
        (void)close(root);
    }
    return is_nested;
}

static void write_text(const char *path, const char *text)
{
    const int fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)!write(fd, text, strlen(text)); /* or nest() fails */
        (void)close(fd);
    }
}

/* Runs in a new mount namespace. Returns the exit status. */
static int child_main(void *argument)
{
    struct clone_job *job = argument;
    if (job->uid_map[0] != '\0') { /* only a mapped user can make directories */
        write_text("/proc/self/setgroups", "deny");
        write_text("/proc/self/uid_map", job->uid_map);
        write_text("/proc/self/gid_map", job->gid_map);
    }
    return clone_mount(job) && (nest(job) || clone_mount(job)) ? 0 : 1;
}

static bool clone_in_child(struct clone_job *job, int flags)
{
    alignas(max_align_t) char stack[CHILD_STACK_SIZE];
    int status = 0;
    if ((flags & CLONE_NEWUSER) != 0) {
        (void)snprintf(job->uid_map, sizeof job->uid_map, "%u %u 1", geteuid(),
                       geteuid());
        (void)snprintf(job->gid_map, sizeof job->gid_map, "%u %u 1", getegid(),
                       getegid());
    }
    const pid_t child = clone(child_main, stack + sizeof stack,
                              flags | CLONE_NEWNS | CLONE_FILES, job);
    return child > 0 && waitpid(child, &status, (int)__WCLONE) == child &&
           status == 0;
}

/* Unlike realpath(), this sends the mount no request. */
static bool find_path(struct clone_job *job)
{
    char link[FS_PRIVATE_PATH_SIZE];
    (void)snprintf(link, sizeof link, "/proc/thread-self/fd/%d", job->fd);
    return move_descriptor(open(job->mount_point, O_PATH | O_CLOEXEC),
                           job->fd) &&
           readlink(link, job->path, sizeof job->path - 1) > 0;
}

enum mounted { MOUNTED, UNMOUNTED, UNKNOWN };

static enum mounted find_mount(dev_t device)
{
    struct mount_entry e;
    bool found = false;
    struct fs_proc mounts = fs_proc_open(0, "thread-self/mountinfo");
    for (char *line; !found && (line = fs_proc_next(&mounts, '\n'));) {
        found = mount_entry_parse(line, &e) && e.device == device;
    }
    const int error = mounts.error;
    fs_proc_close(&mounts);
    return found ? MOUNTED : error == 0 ? UNMOUNTED : UNKNOWN;
}

bool fs_private_mount_open(const char *mount_point, dev_t device,
                           bool allows_writes,
                           char ret_path[FS_PRIVATE_PATH_SIZE])
{
    char self[32] = "";
    struct clone_job job = {.mount_point = mount_point,
                            .allows_writes = allows_writes,
                            .fd = open("/", O_PATH | O_CLOEXEC),
                            .tree = open("/", O_PATH | O_CLOEXEC)};
    /* A seccomp filter may forbid namespaces. Without CAP_SYS_ADMIN, only a
     * user namespace allows the clone. */
    if (job.fd < 0 || job.tree < 0 ||
        readlink("/proc/thread-self", self, sizeof self - 1) <= 0 ||
        find_mount(device) != MOUNTED || !find_path(&job) ||
        (!clone_in_child(&job, 0) && !clone_mount(&job) &&
         !clone_in_child(&job, CLONE_NEWUSER))) {
        return false;
    }
    (void)snprintf(ret_path, FS_PRIVATE_PATH_SIZE, "/proc/%s/fd/%d", self,
                   job.fd);
    return fs_device_of(ret_path) == device;
}

void fs_private_mount_wait(dev_t device, int stop)
{
    struct fs_proc mounts = fs_proc_open(0, "thread-self/mountinfo");
    struct pollfd fds[] = {{.fd = stop, .events = POLLIN},
                           {.fd = mounts.fd, .events = POLLPRI}};
    enum mounted state;
    while (fds[0].revents == 0 && (state = find_mount(device)) != UNMOUNTED) {
        (void)poll(fds, 2, state == MOUNTED && mounts.fd >= 0 ? -1 : RETRY_MS);
    }
    fs_proc_close(&mounts);
}
