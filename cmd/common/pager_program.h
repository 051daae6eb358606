/* Chooses the pager: $PAGER, less or more. Most pagers can start a shell, so a
 * user who acts as another, as through sudo, gets only less in its secure mode.
 */
#ifndef CMD_COMMON_PAGER_PROGRAM_H
#define CMD_COMMON_PAGER_PROGRAM_H

#include "cmd/common/child.h"

/* Returns false if the pager is not installed, or PAGER is empty or "cat". */
bool pager_program_choose(struct child *ret);

#endif
