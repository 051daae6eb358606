/* Starts other programs. A child gets the signal settings that this process was
 * given, except that SIGPIPE is never ignored: systemd ignores it by default,
 * which breaks a script's pipelines. It does not inherit NOTIFY_SOCKET, because
 * systemd's own tools would send their exit status there. */
#ifndef CMD_COMMON_CHILD_H
#define CMD_COMMON_CHILD_H

#include <sys/types.h>

#include "lib/base/buf.h"
#include "lib/base/time_units.h"

#define CHILD_NULL (-1) /* stands for /dev/null */

struct child {
    const char *const *words; /* they end with NULL */
    const char *program;      /* by default, words[0] is looked up in PATH */
    int input, output, error; /* 0 keeps this process's descriptor */
    int orphan_signal;        /* the child gets it when this process dies */
    /* Set for a user's command that keelfs only wraps. It may be the daemon of
     * a unit with Type=notify, so it keeps NOTIFY_SOCKET. */
    bool is_wrapped;
    /* If set, runs in the child just before the program, with all signals
     * blocked. On failure, it returns false with errno set. */
    bool (*prepare)(const void *arg);
    const void *arg;
};

/* Call this before any signal setting or the working directory changes. */
void child_init(void);
/* Returns the absolute path by which this program was called. Links are not
 * resolved, so the path leads to the new version after an upgrade. */
const char *child_self(void);
/* Whether children start with this signal ignored. */
bool child_ignores(int number);

/* Returns -1 with errno set if there is no new process. A child that cannot run
 * its program prints the reason, and exits with status 127. */
pid_t child_start(const struct child *c);
/* Converts a status of waitpid() to an exit status, as a shell does. */
int child_exit_status(int status);
/* Waits for a result of child_start(), and returns its exit status. */
int child_wait(pid_t pid);
int child_run(const struct child *c);

#define CHILD_TIMED_OUT  (-1)
#define CHILD_SILENCE_NS (10 * SECOND_NS)

/* Every field is optional. */
struct child_await {
    int64_t deadline_ns; /* by CLOCK_BOOTTIME, as job_now_ns() */
    int64_t silence_ns;  /* the longest time without output */
    struct buf *output;  /* standard output is appended to it */
    bool adds_errors;    /* so is standard error */
    size_t output_max;   /* only so many of the last bytes are kept */
    /* Called repeatedly in place of sleeping. It must wait for a short time. */
    void (*pause)(void *arg);
    void *arg;
};

/* Runs a program, and returns its exit status. At a time limit, it kills the
 * child, with its process group if it leads one, and returns CHILD_TIMED_OUT.
 * It does not wait for descendants that keep the output open. */
int child_await(const struct child *c, const struct child_await *how);
/* Runs a program, and appends its output. Returns false if it fails, or is
 * killed because it has printed nothing for ten seconds. */
bool child_capture(const char *const *words, struct buf *to);

#endif
