/* Runs a configured command with /bin/sh, without blocking the event
 * loop. */
#ifndef CMD_SERVICE_SHELL_COMMAND_H
#define CMD_SERVICE_SHELL_COMMAND_H

#include <sys/types.h>

#include "lib/base/fault.h"
#include "lib/net/loop.h"

/* The error message quotes at most this much of the end of a command's
 * output. */
#define COMMAND_OUTPUT_MAX 360

struct command {
    /* Set by the caller. */
    const char *name, *text;
    const char *release; /* becomes $KEELFS_RELEASE, unless it is NULL */
    /* For `check`, `candidate` is the new release's directory. It is
     * bind-mounted over the service's `directory`, where the command then runs.
     * If the two are files, it runs in the directory that holds the file.
     * For other commands both are NULL. */
    const char *candidate, *directory;
    bool unlinks_candidate; /* after the mount, so that it has no second name */
    /* Descriptors for standard input and output. If this is NULL, there is no
     * input, and the output only serves the error message. */
    const int *files;
    pid_t sibling; /* a child that the caller reaps itself, or 0 */

    /* The fields below are private to shell_command.c. */
    pid_t pid;
    int status, output_fd;
    struct loop_poll *poll;
    char output[COMMAND_OUTPUT_MAX];
    size_t output_size;
};

enum status command_start(struct command *c, struct loop *loop,
                          struct fault *reterr) MUST_USE;
/* Reaps the command if it has exited. Call this after each SIGCHLD. */
bool command_has_ended(struct command *c);
/* If the command is still running, kills it with all its descendants, and
 * returns ST_TIMEOUT. Otherwise returns the command's result. */
enum status command_finish(struct command *c, struct fault *reterr) MUST_USE;

/* Whether a command can see its `candidate` in place of its `directory`. */
bool command_may_mount(void);

#endif
