/* Installs the program and its systemd units on a machine that has no package.
 * Failures end the process. */
#ifndef CMD_LOCAL_INSTALL_H
#define CMD_LOCAL_INSTALL_H

#include "cmd/local/local_machine.h"

/* The files of packaging/ that the program carries. packaging/embed.py writes
 * this table, which ends with a nameless row. */
struct packaged_file {
    const char *name, *text;
};
extern const struct packaged_file packaged_files[];

/* Does what `keelfs install` does, if the machine runs systemd and has neither
 * this unit nor a package of keelfs. */
void install_if_missing(const struct machine *m, const char *unit);

#endif
