/* Errors and warnings of commands. On a terminal each is one line, whatever
 * text it includes. */
#ifndef CMD_CTL_MESSAGE_H
#define CMD_CTL_MESSAGE_H

#include <stddef.h>

#include "lib/base/fault.h"

struct advice;
struct args;
struct ctl_command;

/* etcdctl's exit statuses. */
enum {
    CTL_ERROR = 1,
    CTL_BAD_CONNECTION = 2,
    CTL_BAD_INPUT = 3,
    CTL_BAD_FEATURE = 4,
    CTL_INTERRUPTED = 5,
    CTL_IO = 6,
    CTL_BAD_ARGS = 128
};

/* Names the running command, which decides how its errors are explained. */
void ctl_set_command(const struct ctl_command *c);

/* Prints "Error: …" to standard error, with the cause and the fix if they are
 * known (advice.h). */
void ctl_error(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Prints the cause and the fix for a message that was printed in another way,
 * unless they were the last ones printed. */
void ctl_explain(const char *message);
/* Has `explain` called if a later error quotes this text, which is copied. Only
 * the last text counts, and "" is none. */
void ctl_expect_error(const char *text, void (*explain)(struct advice *ret));

/* Like ctl_error(), and exits. */
[[noreturn]] void ctl_fail(int exit_status, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Ends the process with the fault's message unless the status is ST_OK. */
void ctl_check(enum status st, const struct fault *why);
/* Fails with the message `usage` unless the command has this many arguments. */
void ctl_expect_arguments(const struct args *a, size_t count,
                          const char *usage);

/* Prints "Warning: …" to standard error. */
void ctl_warn(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Prints a line to standard error. */
void ctl_note(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Ends the process unless the user answers yes. `for_scripts` names the
 * arguments that avoid the question. */
void ctl_confirm(const char *question, const char *for_scripts);

/* Warns of each of the flags, separated by commas, that the command line has
 * together with the flag `cause`. */
void ctl_warn_ignored(const struct args *a, const char *cause,
                      const char *flags);

/* Makes ctl_fail() call `restore` before it prints. */
void ctl_on_failure(void (*restore)(void));
/* Gives every later failure this exit status, and this label for "Error: ". */
void ctl_fail_as(int exit_status, const char *label);

#endif
