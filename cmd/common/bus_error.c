/* The handler can log safely: it does so only for a fault in a mapping or in
 * LMDB, which no thread uses while it holds a logging lock. */

#include "cmd/common/bus_error.h"

#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/base/must.h"

static bool (*report_fault)(const char *path);
static void (*run_before_exit)(void);

static const int signals[] = {SIGBUS, SIGSEGV, SIGFPE};
static struct sigaction previous[count_of(signals)];

/* Reads lines without stdio, which allocates. */
struct lines {
    int fd;
    ssize_t at, size;
    char buffer[1024], line[4096];
};

/* A long line is truncated. */
static bool read_line(struct lines *l)
{
    for (size_t used = 0;;) {
        if (l->at == l->size) {
            l->at = 0;
            l->size = read(l->fd, l->buffer, sizeof l->buffer);
        }
        if (l->size <= 0) {
            return false;
        }
        const char c = l->buffer[l->at++];
        if (c == '\n') {
            l->line[used] = '\0';
            return true;
        }
        if (used + 1 < sizeof l->line) {
            l->line[used++] = c;
        }
    }
}

/* Returns the path of the file mapped at the address, if it is known. */
static const char *file_at(uintptr_t address, struct lines *l)
{
    const char *path = NULL;
    *l = (struct lines){.fd = open("/proc/self/maps", O_RDONLY | O_CLOEXEC)};
    while (l->fd >= 0 && path == NULL && read_line(l)) {
        char *dash;
        if (strtoull(l->line, &dash, 16) <= address && *dash == '-' &&
            address < strtoull(dash + 1, NULL, 16)) {
            path = strchr(l->line, '/');
        }
    }
    if (l->fd >= 0) {
        (void)close(l->fd);
    }
    return path != NULL ? path : "a memory-mapped file";
}

static void on_fault(int number, siginfo_t *info, void *context)
{
    static atomic_flag reported = ATOMIC_FLAG_INIT;
    struct lines lines;
    (void)context;
    const bool is_sent = info->si_code <= 0; /* by kill() */
    const char *path = number == SIGBUS && info->si_code == BUS_ADRERR
                           ? file_at((uintptr_t)info->si_addr, &lines)
                           : NULL;
    /* Any other SIGBUS, such as one for faulty memory, is not due to a file. */
    const bool is_damage =
        !is_sent && (number != SIGBUS || path != NULL) && report_fault(path);
    if (!is_damage && path == NULL) {
        for (size_t i = 0; i < count_of(signals); i++) {
            (void)sigaction(signals[i], &previous[i], NULL);
        }
        if (is_sent || number == SIGBUS) {
            (void)raise(number);
        }
        return; /* the instruction faults again */
    }
    while (atomic_flag_test_and_set(&reported)) {
        (void)pause(); /* another thread is ending the process */
    }
    if (path != NULL) {
        log_error(
            "stopping after an I/O error on %s: the disk has failed or is "
            "full, or the file was truncated. Check the disk and the "
            "kernel's log (dmesg)",
            path);
    }
    if (is_damage) {
        log_error(
            "the store is damaged: a page in data.mdb is unreadable or "
            "invalid; restart the member, which then repairs itself from "
            "the others, or see TROUBLESHOOTING.md if no member is intact");
    }
    run_before_exit();
    (void)log_drain();
    _exit(1);
}

void bus_error_catch(bool (*guard)(const char *path), void (*before_exit)(void))
{
    /* A guarded read jumps out of the handler, and restores no signal mask. */
    const struct sigaction action = {.sa_sigaction = on_fault,
                                     .sa_flags = SA_SIGINFO | SA_NODEFER};
    sigset_t caught;
    report_fault = guard;
    run_before_exit = before_exit;
    must(sigemptyset(&caught) == 0);
    for (size_t i = 0; i < count_of(signals); i++) {
        must(sigaction(signals[i], &action, &previous[i]) == 0 &&
             sigaddset(&caught, signals[i]) == 0);
    }
    /* The parent may have left them blocked, which would bypass the handler. */
    must(sigprocmask(SIG_UNBLOCK, &caught, NULL) == 0);
}
