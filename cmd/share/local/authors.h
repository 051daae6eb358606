/* Learns from fanotify which program and person have changed a local file.
 *
 * That is only a hint: a short process may have ended before it is looked up,
 * and some kernels and filesystems report nothing. Permission events would be
 * exact, but would make every edit wait for keelfs. */
#ifndef CMD_SHARE_LOCAL_AUTHORS_H
#define CMD_SHARE_LOCAL_AUTHORS_H

#include "cmd/share/rules/ledger.h"

#define AUTHOR_NOBODY UINT32_MAX

struct author {
    char program[16]; /* "" if the author is unknown */
    uint32_t person;  /* the login ID, or AUTHOR_NOBODY */
    bool is_daemon;
};

/* Starts a thread, which runs until the process ends. Returns false if it will
 * learn no author, as in an unprivileged container. */
bool authors_start(void);
/* Adds the entries of an open directory. Returns false without that thread, or
 * if the kernel refuses, as before Linux 6.8 in a btrfs subvolume. */
bool authors_watch(int directory);
/* Returns who has last changed a file of that name, in any directory. */
struct author authors_find(const char *name);
/* The processes of these units count as the daemon. Each is a name or a
 * pattern, with a NUL. */
void authors_set_daemons(const struct buf *units);
/* Takes in all earlier events, and returns the number of the next period. */
uint64_t authors_begin_period(void);
/* Returns who has changed a file of that name in that period or later, as bits
 * of enum writer. */
unsigned authors_since(const char *name, uint64_t period);
/* Makes a mount take this process for that author, for good. */
void author_assume(const struct author *a);

#endif
