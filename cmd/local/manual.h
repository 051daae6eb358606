/* Finds the manual, and installs it from the release archive. */
#ifndef CMD_LOCAL_MANUAL_H
#define CMD_LOCAL_MANUAL_H

#include <limits.h>

/* Below a prefix such as /usr. It holds docs/ and examples/. */
#define MANUAL_DIRECTORY "/share/doc/keelfs"

/* Finds a page, such as "operations/BACKUP.md", of the manual that came with
 * this program. If there is none, returns false and the page's path in the
 * archive. */
bool manual_find(const char *page, char ret[PATH_MAX]);

/* Copies the manual and the examples into `documents`, and the man pages below
 * `man`. Returns false if this program is not in an unpacked archive. A failure
 * to copy causes only a warning, because the program works without them. */
bool manual_install(const char *documents, const char *man);
/* Deletes what manual_install() copies. */
void manual_remove(const char *documents, const char *man);

#endif
