/* Reads what `systemctl edit`, with or without --full, has changed in the
 * settings of one of keelfs's services. */
#ifndef CMD_LOCAL_UNIT_EDITS_H
#define CMD_LOCAL_UNIT_EDITS_H

#include "lib/base/buf.h"

/* The name of a field that holds a word which only systemd can expand, and on
 * which the member's directories may depend. */
#define UNIT_UNEXPANDED "unexpanded word"

/* Each of these overrides the one before it. */
struct unit_edits {
    struct buf variables; /* fields, from Environment= */
    struct buf files; /* the patterns of EnvironmentFile=, each with a NUL */
    struct buf flags; /* fields, for the directories in ExecStart= */
};

/* Applies the edits below `root` to *u, which describes the packaged unit. */
void unit_edits_read(const char *root, const char *unit, struct unit_edits *u);

#endif
