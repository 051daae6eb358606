/* --wal-dir puts the WAL on a disk of its own. The data directory keeps a link
 * to it, DATA/wal, so that a later start finds it even without the flag. */
#ifndef CMD_SERVER_WAL_DIR_H
#define CMD_SERVER_WAL_DIR_H

#include "lib/base/fault.h"

/* Creates the two directories, if they are missing, and the link. Call it
 * before the member starts.
 *   ST_INVALID  the WAL is elsewhere; the message says how to move it
 *   others      a directory cannot be created or accessed */
enum status wal_dir_place(const char *data_dir, const char *wal_dir,
                          struct fault *reterr) MUST_USE;

#endif
