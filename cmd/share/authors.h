/* Learns from fanotify which program and person have changed a local file.
 *
 * That is only a hint: a short process may have ended before it is looked up,
 * and some kernels and filesystems report nothing. Permission events would be
 * exact, but would make every edit wait for keelfs. */
#ifndef CMD_SHARE_AUTHORS_H
#define CMD_SHARE_AUTHORS_H

#include <stdbool.h>
#include <stdint.h>

#define AUTHOR_NOBODY UINT32_MAX

struct author {
    char program[16]; /* "" if the author is unknown */
    uint32_t person;  /* the login ID, or AUTHOR_NOBODY */
};

/* Starts a thread, which runs until the process ends. */
void authors_start(void);
/* Adds the entries of an open directory. It does nothing without that thread.
 */
void authors_watch(int directory);
/* Returns who has last changed a file of that name, in any directory. */
struct author authors_find(const char *name);
/* Makes a mount take this process for that author, for good. */
void author_assume(const struct author *a);

#endif
