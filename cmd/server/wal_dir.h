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

/* Creates the directory for a new member's WAL. ST_EXISTS: it has files. */
enum status wal_dir_prepare(const char *wal_dir, struct fault *reterr) MUST_USE;
/* Moves the WAL of a stopped member from DATA/wal to the prepared directory,
 * which may be on another filesystem, and creates the link. */
enum status wal_dir_move(const char *data_dir, const char *wal_dir,
                         struct fault *reterr) MUST_USE;

#endif
