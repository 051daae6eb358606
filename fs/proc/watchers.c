/* Looking for marks of inotify and fanotify: /proc/PID/fdinfo shows on which
 * device each lies (proc_pid_fdinfo(5)).  The links in /proc/PID/fd would say
 * whose file that is, but wait for a process that is in execve(), and so for
 * whatever mount it closes a file of. */

#include "fs/proc/watchers.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/kcmp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define NAME_SIZE 32

/* Of the first pid namespace, from which all processes are seen. */
#define FIRST_PID_NAMESPACE "pid:[4026531836]"

static bool sees_all(void)
{
    char link[NAME_SIZE];
    const ssize_t size =
        readlink("/proc/self/ns/pid", link, sizeof FIRST_PID_NAMESPACE);
    return size == (ssize_t)sizeof FIRST_PID_NAMESPACE - 1 &&
           memcmp(link, FIRST_PID_NAMESPACE, (size_t)size) == 0;
}

/* The kernel's number of a device, as fdinfo prints it. */
static unsigned long kernel_device(dev_t device)
{
    return (unsigned long)major(device) << 20 | minor(device);
}

/* Lines that count: "inotify wd:1 ino:2 sdev:HEX …", "fanotify … sdev:HEX …",
 * "fanotify mnt_id:…", which may be any mount. */
static bool line_is_about(const char *line, unsigned long device)
{
    const bool is_mark = strncmp(line, "inotify wd:", 11) == 0 ||
                         strncmp(line, "fanotify ino:", 13) == 0 ||
                         strncmp(line, "fanotify sdev:", 14) == 0;
    if (!is_mark) {
        return strncmp(line, "fanotify mnt_id:", 16) == 0;
    }
    const char *at = strstr(line, "sdev:");
    return at != NULL && strtoul(at + 5, NULL, 16) == device;
}

static bool marks_are_about(int process, const char *fd, unsigned long device)
{
    char path[2 * NAME_SIZE];
    char line[512];
    (void)snprintf(path, sizeof path, "fdinfo/%.*s", NAME_SIZE - 1, fd);
    const int info = openat(process, path, O_RDONLY | O_CLOEXEC);
    FILE *f = info < 0 ? NULL : fdopen(info, "r");
    if (f == NULL) {
        if (info >= 0) {
            (void)close(info);
        }
        return false; /* closed meanwhile, or about to be by who ends */
    }
    bool found = false;
    while (!found && fgets(line, sizeof line, f) != NULL) {
        found = line_is_about(line, device);
    }
    (void)fclose(f);
    return found;
}

/* NULL: errno. */
static DIR *open_list(int at, const char *name)
{
    const int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *d = fd < 0 ? NULL : fdopendir(fd);
    if (fd >= 0 && d == NULL) {
        (void)close(fd);
    }
    return d;
}

/* Whether a descriptor of that thread does; false also for one that has ended.
 */
static bool thread_watches(int at, const char *id, unsigned long device)
{
    const int thread = openat(at, id, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *d = thread < 0 ? NULL : open_list(thread, "fd");
    bool found = d == NULL && (errno == EACCES || errno == EPERM);
    const struct dirent *e;
    while (d != NULL && !found && (e = readdir(d)) != NULL) {
        found =
            e->d_name[0] != '.' && marks_are_about(thread, e->d_name, device);
    }
    if (d != NULL) {
        (void)closedir(d);
    }
    if (thread >= 0) {
        (void)close(thread);
    }
    return found;
}

static bool shares_files(const char *process, const char *thread)
{
    return strcmp(process, thread) == 0 ||
           syscall(SYS_kcmp, strtol(process, NULL, 10),
                   strtol(thread, NULL, 10), KCMP_FILES, 0, 0) == 0;
}

/* Threads that have a table of descriptors of their own are looked at, too. */
static bool process_watches(int proc, const char *pid, unsigned long device)
{
    char path[2 * NAME_SIZE];
    if (thread_watches(proc, pid, device)) {
        return true;
    }
    (void)snprintf(path, sizeof path, "%.*s/task", NAME_SIZE - 1, pid);
    DIR *d = open_list(proc, path);
    bool found = false;
    const struct dirent *e;
    while (d != NULL && !found && (e = readdir(d)) != NULL) {
        found = e->d_name[0] != '.' && !shares_files(pid, e->d_name) &&
                thread_watches(dirfd(d), e->d_name, device);
    }
    if (d != NULL) {
        (void)closedir(d);
    }
    return found;
}

bool fs_watchers_exist(dev_t device)
{
    DIR *d = sees_all() ? opendir("/proc") : NULL;
    bool found = d == NULL;
    const struct dirent *e;
    while (!found && (e = readdir(d)) != NULL) {
        found = e->d_name[0] >= '1' && e->d_name[0] <= '9' &&
                process_watches(dirfd(d), e->d_name, kernel_device(device));
    }
    if (d != NULL) {
        (void)closedir(d);
    }
    return found;
}
