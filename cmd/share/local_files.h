/* What a first binding means for the files that it hides. */
#ifndef CMD_SHARE_LOCAL_FILES_H
#define CMD_SHARE_LOCAL_FILES_H

#include "cmd/local/units.h"
#include "cmd/share/owners.h"
#include "cmd/share/settings.h"

/* Prints the files in which the directory and the source differ, and returns
 * their number. Ends the process if either cannot be read. */
size_t local_files_compare(const struct share_settings *s);

/* Calls owners_record_local(), even if a binding hides the files. */
void local_files_record_owners(const char *directory,
                               struct owners_record *record);

/* Whether a process of the unit has the directory, or a file in it, open or as
 * its working directory. It would keep using the hidden files. */
bool local_files_are_in_use(const char *directory, const struct unit *unit);

#endif
