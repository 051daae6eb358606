/* Installs the program and its systemd units on a machine that has no package.
 * Failures end the process. */
#ifndef CMD_LOCAL_INSTALL_H
#define CMD_LOCAL_INSTALL_H

#include "cmd/local/local_machine.h"

/* The files of packaging/ that the program carries. The table is in
 * packaged_files.c, and ends with a nameless row. */
struct packaged_file {
    const char *name, *text;
};
extern const struct packaged_file packaged_files[];

/* Does what `keelfs install` does, if the machine runs systemd and has neither
 * this unit nor a package of keelfs. */
void install_if_missing(const struct machine *m, const char *unit);

/* Appends a pattern for the instances of each unit, followed by a NUL. */
void install_list_units(struct buf *ret);
/* Returns whether `keelfs install` has run. Ends the process if a package has
 * installed keelfs, or if this user may not remove it. */
bool install_check_removal(const struct machine *m);
/* Deletes the files that `keelfs install` writes, and the program last. */
void install_remove(const struct machine *m);

#endif
