/* Which folders change most: a watch of all keys, counted by what stands before
 * the last slash.
 *
 * The watch is the user's: who may not read everything gets none.  There is one
 * in the process.
 */
#ifndef CMD_CTL_TOP_PREFIXES_H
#define CMD_CTL_TOP_PREFIXES_H

#include "cmd/ctl/session.h"

struct prefix {
    struct bytes name; /* with its slash; empty: of keys without one */
    uint64_t changes;  /* since the last look */
};

void prefixes_watch(struct channel *ch);
/* The watch is not there, and may be begun. */
bool prefixes_are_missed(void);
/* Why nothing is to be seen; NULL: it is. */
const char *prefixes_why(void);
/* The busiest of late, borrowed until the next look; how many. */
size_t prefixes_look(struct prefix *ret, size_t most);

#endif
