#include "cmd/election/cgroup.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/file.h"
#include "lib/base/time_units.h"
#include "lib/pki/fields.h"

#define FROZEN        "keelfs-frozen"
#define PF_FORKNOEXEC 0x40 /* the kernel's flag: no execve() since fork() */

/* Fields of /proc/PID/stat, with the numbers of proc(5). */
enum stat_field {
    STAT_PARENT = 4,
    STAT_FLAGS = 9,
    STAT_START_TICKS = 22,
    STAT_MEMORY = 23
};

static struct buf *found; /* nftw() passes no argument */

static int add_processes(const char *path, const struct stat *file, int kind,
                         struct FTW *at)
{
    char line[32];
    (void)file, (void)kind;
    FILE *f =
        strcmp(path + at->base, "cgroup.procs") == 0 ? fopen(path, "re") : NULL;
    while (f != NULL && fgets(line, sizeof line, f) != NULL) {
        const pid_t pid = (pid_t)strtol(line, NULL, 10);
        buf_append(found, (struct bytes){(uint8_t *)&pid, sizeof pid});
    }
    if (f != NULL) {
        (void)fclose(f);
    }
    return 0;
}

void cgroup_list(const char *group, struct buf *to)
{
    static const char *const roots[] = {"", "/systemd"}; /* cgroup v2, v1 */
    found = to;
    for (size_t i = 0; i < count_of(roots) && group[0] != '\0'; i++) {
        char path[PATH_MAX];
        (void)snprintf(path, sizeof path, "/sys/fs/cgroup%s%s", roots[i],
                       group);
        (void)nftw(path, add_processes, 16, FTW_PHYS);
    }
    found = NULL;
}

static bool read_proc(pid_t pid, const char *name, struct buf *ret)
{
    char dir[32];
    (void)snprintf(dir, sizeof dir, "/proc/%d", pid);
    return file_read(dir, name, ret, NULL) == ST_OK;
}

/* Returns 0 if the process is gone. */
static int64_t stat_of(pid_t pid, enum stat_field field)
{
    scoped_buf text = {0};
    const char *at =
        read_proc(pid, "stat", &text) ? strrchr(buf_text(&text), ')') : NULL;
    for (int i = 2; i < (int)field && at != NULL; i++) {
        at = strchr(at + 1, ' ');
    }
    return at != NULL ? strtoll(at, NULL, 10) : 0;
}

static pid_t parent_of(pid_t pid)
{
    return (pid_t)stat_of(pid, STAT_PARENT);
}

/* Whether systemd has forked the process, but its program does not run yet. A
 * process has no arguments in the middle of execve(). */
static bool is_starting(pid_t pid)
{
    char link[32], program[PATH_MAX] = "";
    scoped_buf arguments = {0};
    (void)snprintf(link, sizeof link, "/proc/%d/exe", pid);
    if (parent_of(pid) != 1 ||
        readlink(link, program, sizeof program - 1) < 0) {
        return false;
    }
    program[strcspn(program, " ")] = '\0'; /* " (deleted)" after an upgrade */
    return strcmp(basename(program), "systemd") == 0 ||
           strcmp(basename(program), "systemd-executor") == 0 ||
           (read_proc(pid, "cmdline", &arguments) && arguments.size == 0);
}

/* systemd sets SERVICE_RESULT only for ExecStop= and ExecStopPost=. */
static bool has_stop_environment(pid_t pid)
{
    scoped_buf variables = {0};
    return read_proc(pid, "environ", &variables) &&
           !fields_has(&variables, "SERVICE_RESULT", "");
}

/* Recognizes a stop command such as `env -i ...`. A daemon's orphaned worker
 * can lead a new session too, but it has either executed no program or
 * inherited systemd's variables. */
static bool is_new_bare_command(pid_t pid, int64_t requested_ns)
{
    scoped_buf variables = {0};
    const int64_t tick_ns = SECOND_NS / sysconf(_SC_CLK_TCK);
    if (requested_ns == 0 || getsid(pid) != pid || parent_of(pid) != 1) {
        return false;
    }
    const bool is_new =
        stat_of(pid, STAT_START_TICKS) >= requested_ns / tick_ns;
    const bool has_executed = (stat_of(pid, STAT_FLAGS) & PF_FORKNOEXEC) == 0;
    const bool is_bare = read_proc(pid, "environ", &variables) &&
                         fields_has(&variables, "INVOCATION_ID", "");
    const bool is_zombie = stat_of(pid, STAT_MEMORY) == 0;
    return is_new && has_executed && is_bare && !is_zombie;
}

/* The environment is read twice, because a shell's `exec` empties it briefly.
 * Another command that is still starting is killed in the next round. */
static bool may_be_stop_command(pid_t pid, int64_t requested_ns)
{
    return pid > 1 && (has_stop_environment(pid) || is_starting(pid) ||
                       has_stop_environment(pid) ||
                       is_new_bare_command(pid, requested_ns));
}

static bool is_process(pid_t pid, int64_t wanted)
{
    return wanted != 0 && pid == wanted;
}

typedef bool command_test(pid_t pid, int64_t argument);

/* systemd starts each command in a new session, and programs such as runuser
 * start another. */
static bool is_spared(pid_t pid, command_test *is_command, int64_t argument)
{
    for (; pid > 1; pid = parent_of(pid)) {
        if (is_command(pid, argument) || is_command(getsid(pid), argument)) {
            return true;
        }
    }
    return false;
}

static pid_t pid_at(const struct buf *pids, size_t offset)
{
    pid_t pid;
    memcpy(&pid, pids->data + offset, sizeof pid);
    return pid;
}

/* This precedes the first kill, which makes PID 1 the parent of others. */
static bool spare(struct buf *pids, command_test *is_command, int64_t argument)
{
    scoped_buf rest = {0};
    for (size_t at = 0; at < pids->size; at += sizeof(pid_t)) {
        if (!is_spared(pid_at(pids, at), is_command, argument)) {
            buf_append(&rest, (struct bytes){pids->data + at, sizeof(pid_t)});
        }
    }
    const bool has_spared = rest.size < pids->size;
    buf_clear(pids);
    buf_append(pids, buf_bytes(&rest));
    return has_spared;
}

void cgroup_spare_command(struct buf *pids, pid_t command)
{
    (void)spare(pids, is_process, command);
}

bool cgroup_spare_stop_commands(struct buf *pids, int64_t requested_ns)
{
    return spare(pids, may_be_stop_command, requested_ns);
}

bool cgroup_kill(const struct buf *pids)
{
    bool has_killed = false;
    for (size_t at = 0; at < pids->size; at += sizeof(pid_t)) {
        const pid_t pid = pid_at(pids, at);
        has_killed |= pid > 1 && kill(pid, SIGKILL) == 0;
    }
    return has_killed;
}

/* systemd's hybrid layout mounts cgroup v2 below the usual place. */
static const char *frozen_path(const char *group, const char *file,
                               char path[static PATH_MAX])
{
    const bool is_hybrid =
        file_exists("/sys/fs/cgroup/unified", "cgroup.procs") &&
        !file_exists("/sys/fs/cgroup", "cgroup.procs");
    (void)snprintf(path, PATH_MAX, "/sys/fs/cgroup%s%s/" FROZEN "/%s",
                   is_hybrid ? "/unified" : "", group, file);
    return path;
}

/* Returns 0 or an errno. */
static int write_frozen(const char *group, const char *file, int number)
{
    char path[PATH_MAX];
    const int fd = open(frozen_path(group, file, path), O_WRONLY | O_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    const int error = dprintf(fd, "%d", number) < 0 ? errno : 0;
    (void)close(fd);
    return error;
}

bool cgroup_freeze(const char *group, const struct buf *pids)
{
    char path[PATH_MAX];
    (void)mkdir(frozen_path(group, "", path), 0755);
    int error = write_frozen(group, "cgroup.freeze", 1);
    for (size_t at = 0; at < pids->size && error == 0; at += sizeof(pid_t)) {
        const pid_t pid = pid_at(pids, at);
        error = pid > 1 ? write_frozen(group, "cgroup.procs", pid) : 0;
        error = error == ESRCH ? 0 : error;
    }
    return error == 0;
}

void cgroup_thaw(const char *group)
{
    (void)write_frozen(group, "cgroup.freeze", 0);
}
