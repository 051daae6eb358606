/* Copies the source's changes, as a watch delivers them. */
#ifndef CMD_STANDBY_FOLLOW_H
#define CMD_STANDBY_FOLLOW_H

#include "cmd/ctl/session.h"

/* Copies the changes from revision `from` on, until the stream ends or a
 * standby must be compared with the source. Ends the stream, and returns the
 * revision at which to resume. */
int64_t follow_changes(struct stream *s, int64_t from);

#endif
