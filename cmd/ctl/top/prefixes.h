/* Finds the folders that change most often. It watches all keys, and counts the
 * events by the part of the key up to the last slash, and by author.
 *
 * The watch runs as the command's user, so it is refused unless that user may
 * read all keys. A process has one such watch. */
#ifndef CMD_CTL_TOP_PREFIXES_H
#define CMD_CTL_TOP_PREFIXES_H

#include "cmd/ctl/session.h"

struct prefix {
    struct bytes name;   /* includes the slash; empty for keys without one */
    uint64_t changes;    /* the number of changes since the last sample */
    struct bytes author; /* of a writer, whose changes are all below `name` */
};

void prefixes_watch(struct channel *ch);
/* Returns true if no watch is running and one may be started. */
bool prefixes_need_watch(void);
/* Returns why the watch has failed, or NULL if it has not. */
const char *prefixes_why(void);
/* Writes to `ret` up to `most` prefixes that have recently changed most often,
 * and returns their number. The names are valid until the next call. */
size_t prefixes_sample(struct prefix *ret, size_t most);
/* The same for writers. There are none if the server reports no authors. */
size_t prefixes_sample_writers(struct prefix *ret, size_t most);

#endif
