/* The SIGBUS handler. It can log safely: the signal is synchronous and comes
 * from reading a mapping, which no thread does while it holds a logging
 * lock. */

#include "cmd/common/bus_error.h"

#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/base/must.h"

static void (*run_before_exit)(void);

/* Reads a line without stdio, which allocates. A long line is truncated. */
static bool read_line(int fd, char *to, size_t size)
{
    size_t used = 0;
    char c = '\0';
    while (read(fd, &c, 1) == 1 && c != '\n') {
        if (used + 1 < size) {
            to[used++] = c;
        }
    }
    to[used] = '\0';
    return c == '\n';
}

/* Returns the path of the file mapped at the address, or NULL if it is
 * unknown. */
static const char *file_at(uintptr_t address)
{
    static char line[4096];
    const char *path = NULL;
    const int fd = open("/proc/self/maps", O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return NULL;
    }
    while (path == NULL && read_line(fd, line, sizeof line)) {
        char *dash;
        if (strtoull(line, &dash, 16) <= address && *dash == '-' &&
            address < strtoull(dash + 1, NULL, 16)) {
            path = strchr(line, '/');
        }
    }
    (void)close(fd);
    return path;
}

static void on_bus_error(int number, siginfo_t *info, void *context)
{
    static atomic_flag reported = ATOMIC_FLAG_INIT;
    (void)context;
    /* Any other code means that kill() sent the signal, or that the fault is
     * not an error of a mapped file. */
    if (info->si_code != BUS_ADRERR) {
        (void)signal(number, SIG_DFL);
        (void)raise(number);
        return;
    }
    while (atomic_flag_test_and_set(&reported)) {
        (void)pause(); /* another thread is ending the process */
    }
    const char *path = file_at((uintptr_t)info->si_addr);
    log_error("stopping after an I/O error on %s: the disk has failed or is "
              "full, or the file was truncated. Check the disk and the "
              "kernel's log (dmesg). If the file is damaged, replace this "
              "member, or restore a backup if no member is intact",
              path != NULL ? path : "a memory-mapped file");
    run_before_exit();
    (void)log_drain();
    _exit(1);
}

void bus_error_catch(void (*before_exit)(void))
{
    const struct sigaction action = {.sa_sigaction = on_bus_error,
                                     .sa_flags = SA_SIGINFO};
    sigset_t only;
    run_before_exit = before_exit;
    must(sigaction(SIGBUS, &action, NULL) == 0);
    /* The parent may have left SIGBUS blocked, which would bypass the
     * handler. */
    must(sigemptyset(&only) == 0 && sigaddset(&only, SIGBUS) == 0 &&
         sigprocmask(SIG_UNBLOCK, &only, NULL) == 0);
}
