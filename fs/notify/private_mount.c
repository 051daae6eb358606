#include "fs/notify/private_mount.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/proc/procfs.h"
#include "lib/base/mount_table.h"

#define CHILD_STACK_SIZE 65536
#define RETRY_MS         1000 /* delay if the mount table cannot be read */

struct clone_job {
    const char *mount_point;
    int fd; /* this descriptor is replaced by the cloned mount */
};

/* Clones the mount into job->fd. Returns 0 or an errno. */
static int clone_mount(void *argument)
{
    const struct clone_job *job = argument;
    /* Mounts on the user's directories must not appear in the clone. */
    struct mount_attr attr = {.propagation = MS_PRIVATE};
    const int fd = open_tree(AT_FDCWD, job->mount_point,
                             OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    (void)mount_setattr(fd, "", AT_EMPTY_PATH, &attr, sizeof attr);
    const int error = dup3(fd, job->fd, O_CLOEXEC) < 0 ? errno : 0;
    (void)close(fd);
    return error;
}

/* Without CAP_SYS_ADMIN, a child in a new user namespace makes the clone. */
static bool clone_in_child(struct clone_job *job)
{
    _Alignas(max_align_t) char stack[CHILD_STACK_SIZE];
    int status = 0;
    const pid_t child = clone(clone_mount, stack + sizeof stack,
                              CLONE_NEWUSER | CLONE_NEWNS | CLONE_FILES, job);
    return child > 0 && waitpid(child, &status, (int)__WCLONE) == child &&
           status == 0;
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
                           char ret_path[FS_PRIVATE_PATH_SIZE])
{
    char self[32] = "";
    struct clone_job job = {.mount_point = mount_point,
                            .fd = open("/", O_PATH | O_CLOEXEC)};
    if (job.fd < 0 ||
        readlink("/proc/thread-self", self, sizeof self - 1) <= 0 ||
        find_mount(device) != MOUNTED ||
        (clone_mount(&job) != 0 && !clone_in_child(&job))) {
        return false;
    }
    (void)snprintf(ret_path, FS_PRIVATE_PATH_SIZE, "/proc/%s/fd/%d", self,
                   job.fd);
    return fs_device_of(ret_path) == device;
}

bool fs_private_mount_allow_writes(const char *path)
{
    struct mount_attr attr = {.attr_clr = MOUNT_ATTR_RDONLY};
    return mount_setattr(AT_FDCWD, path, 0, &attr, sizeof attr) == 0;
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
