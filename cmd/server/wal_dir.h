/* --wal-dir: the log on a disk of its own.  The data directory keeps a link to
 * it, DATA/wal, so that a later start finds it whatever its flags say. */
#ifndef CMD_SERVER_WAL_DIR_H
#define CMD_SERVER_WAL_DIR_H

#include "lib/base/fault.h"

/* Makes both directories where they are missing, and the link.  Before the node
 * starts.
 *   ST_INVALID  the member's log is somewhere else: the text says where, and
 *               how to move it
 *   others      a directory cannot be made or looked at                    */
enum status wal_dir_place(const char *data_dir, const char *wal_dir,
                          struct fault *reterr) MUST_USE;

#endif
