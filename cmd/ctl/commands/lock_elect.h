/* The part of `lock` that `lock --fence` shares. */
#ifndef CMD_CTL_COMMANDS_LOCK_ELECT_H
#define CMD_CTL_COMMANDS_LOCK_ELECT_H

struct args;

/* Reports that --timeout has passed, and returns the exit status. */
int lock_timed_out(const struct args *a);

#endif
