#include "cmd/election/cgroup.h"

#include <ftw.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/file.h"
#include "lib/pki/fields.h"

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

static pid_t parent_of(pid_t pid)
{
    scoped_buf text = {0};
    const char *end =
        read_proc(pid, "stat", &text) ? strrchr(buf_text(&text), ')') : NULL;
    return end != NULL ? (pid_t)strtol(end + strlen(") S"), NULL, 10) : 0;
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

/* The environment is read twice, because a shell's `exec` empties it briefly.
 * Another command that is still starting is killed in the next round. */
static bool may_be_stop_command(pid_t pid)
{
    return pid > 1 && (has_stop_environment(pid) || is_starting(pid) ||
                       has_stop_environment(pid));
}

/* systemd starts each command in a new session, and programs such as runuser
 * start another. */
static bool is_spared(pid_t pid, pid_t command, enum cgroup_spare spare)
{
    for (; pid > 1; pid = parent_of(pid)) {
        const pid_t session = getsid(pid);
        if (command != 0 && session == command) {
            return true;
        }
        if (spare == SPARE_ANY_STOP_COMMAND &&
            (may_be_stop_command(pid) || may_be_stop_command(session))) {
            return true;
        }
    }
    return false;
}

bool cgroup_kill(const struct buf *pids, pid_t command, enum cgroup_spare spare)
{
    bool has_killed = false;
    for (size_t at = 0; at < pids->size; at += sizeof(pid_t)) {
        pid_t pid;
        memcpy(&pid, pids->data + at, sizeof pid);
        if (pid > 1 && !is_spared(pid, command, spare)) {
            has_killed |= kill(pid, SIGKILL) == 0;
        }
    }
    return has_killed;
}
