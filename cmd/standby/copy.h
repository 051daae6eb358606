/* Copies all of the source's keys, as they are at one revision. */
#ifndef CMD_STANDBY_COPY_H
#define CMD_STANDBY_COPY_H

#include <stdint.h>

/* A standby gets only the keys that differ, and loses those that the source
 * lacks. Returns the revision, or 0 if the source could not be read to the end
 * and the copy must be repeated. */
int64_t copy_all(void);

#endif
