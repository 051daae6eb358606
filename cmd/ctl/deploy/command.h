/* Runs one of the settings' commands with /bin/sh, in a process group of its
 * own, without blocking the event loop. */
#ifndef CMD_CTL_DEPLOY_COMMAND_H
#define CMD_CTL_DEPLOY_COMMAND_H

#include <sys/types.h>

#include "lib/base/fault.h"
#include "lib/net/loop.h"

#define COMMAND_OUTPUT_MAX 360 /* the last bytes are kept for the error */

struct command {
    /* Set by the caller. */
    const char *name, *text;
    const char *release; /* becomes $KEELFS_RELEASE */
    /* For `check`: the command sees `candidate` in place of `directory`, and
     * runs inside it. Otherwise both are NULL. */
    const char *candidate, *directory;

    /* Private. */
    pid_t pid;
    int status, output_fd;
    struct loop_poll *poll;
    char output[COMMAND_OUTPUT_MAX];
    size_t output_size;
};

enum status command_start(struct command *c, struct loop *loop,
                          struct fault *reterr) MUST_USE;
/* Call it after each SIGCHLD. */
bool command_has_ended(struct command *c);
/* Kills the command's processes unless it has ended, and returns its result.
 * ST_TIMEOUT: it was killed. */
enum status command_finish(struct command *c, struct fault *reterr) MUST_USE;

#endif
