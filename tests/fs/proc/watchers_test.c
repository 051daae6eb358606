/* The full search for watchers, in a pid namespace that stands in for a machine
 * whose processes can all be inspected. */

#include <sched.h>
#include <sys/inotify.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/proc/procfs.h"
#include "fs/proc/watchers.h"
#include "tests/support/test.h"

enum { SERVERS = 5, SOCKETS = 900, ALL_SOCKETS = SERVERS * SOCKETS };

enum outcome {
    PASSED,
    NO_NAMESPACES,
    BROKEN,
    TRUSTS_A_CONTAINER,
    INVENTS_A_WATCH,
    IGNORES_THE_BUDGET,
    MISSES_THE_WATCH
};

/* It inherits our descriptors, and ends with the namespace. */
static void start_sleeper(void)
{
    if (fork() == 0) {
        (void)pause();
        _exit(0);
    }
}

static bool finds(dev_t device, size_t budget)
{
    return fs_watchers_exist(device, &budget);
}

static enum outcome search_as_first_process(const char *directory)
{
    const dev_t device = fs_device_of(directory);
    if (mount("", "/", "", MS_REC | MS_PRIVATE, NULL) != 0 ||
        mount("proc", "/proc", "proc", 0, NULL) != 0) {
        return NO_NAMESPACES;
    }
    if (!finds(device, SIZE_MAX)) {
        return TRUSTS_A_CONTAINER;
    }
    if (mount("tmpfs", "/proc/1/ns", "tmpfs", 0, NULL) != 0 ||
        symlink("pid:[4026531836]", "/proc/1/ns/pid") != 0) {
        return BROKEN;
    }
    for (int i = 0; i < SOCKETS; i++) {
        (void)socket(AF_UNIX, SOCK_STREAM, 0);
    }
    for (int i = 1; i < SERVERS; i++) {
        start_sleeper();
    }
    if (finds(device, SIZE_MAX)) {
        return INVENTS_A_WATCH;
    }
    if (!finds(device, ALL_SOCKETS)) {
        return IGNORES_THE_BUDGET;
    }
    /* Only the last descriptor of the last process has the watch. */
    const int fd = inotify_init1(0);
    if (inotify_add_watch(fd, directory, IN_MODIFY) < 0) {
        return BROKEN;
    }
    start_sleeper();
    (void)close(fd);
    if (finds(fs_device_of("/proc"), SIZE_MAX)) {
        return INVENTS_A_WATCH;
    }
    return finds(device, SIZE_MAX) ? PASSED : MISSES_THE_WATCH;
}

static enum outcome in_child(enum outcome (*run)(const char *directory),
                             const char *directory)
{
    int status = 0;
    const pid_t child = fork();
    if (child == 0) {
        _exit((int)run(directory));
    }
    return child > 0 && waitpid(child, &status, 0) == child && WIFEXITED(status)
               ? (enum outcome)WEXITSTATUS(status)
               : BROKEN;
}

static enum outcome search_in_namespaces(const char *directory)
{
    return unshare(CLONE_NEWPID | CLONE_NEWNS) == 0
               ? in_child(search_as_first_process, directory)
               : NO_NAMESPACES;
}

TEST(watchers, a_watch_is_seen_and_none_is_not)
{
    const enum outcome outcome =
        in_child(search_in_namespaces, test_directory());
    if (outcome == NO_NAMESPACES) {
        SKIP("creating namespaces needs root");
    }
    EXPECT_INT(outcome, PASSED);
}
