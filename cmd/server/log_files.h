/* Where the log goes: --log-outputs, --log-format, --enable-log-rotation. */
#ifndef CMD_SERVER_LOG_FILES_H
#define CMD_SERVER_LOG_FILES_H

#include "cmd/server/options/server_options.h"
#include "lib/net/loop.h"

struct log_files;

/* Opens them all and lets lib/base/log.h write there.  What else is written to
 * standard error goes there too, or into the first file when it is none of
 * them.
 *   ST_INVALID  the rotation's configuration is none
 *   others      a place cannot be written to */
enum status log_files_open(const struct server_options *o,
                           struct log_files **ret,
                           struct fault *reterr) MUST_USE;

/* Looks once a second whether the file is to be begun anew, if that was asked
 * for. */
void log_files_start(struct log_files *f, struct loop *l);
void log_files_stop(struct log_files *f);
void log_files_free(struct log_files *f); /* the log goes on. NULL is fine */

#endif
