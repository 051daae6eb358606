/* Where the log goes: --log-outputs, --log-format, --enable-log-rotation. */
#ifndef CMD_SERVER_LOG_FILES_H
#define CMD_SERVER_LOG_FILES_H

#include "cmd/server/options/server_options.h"

/* Opens them all and lets lib/base/log.h write there.  What else is written to
 * standard error goes there too, or into the first file when it is none of
 * them.
 *   ST_INVALID  the rotation's configuration is none
 *   others      a place cannot be written to */
enum status log_files_open(const struct server_options *o,
                           struct fault *reterr) MUST_USE;

/* Starts the log's threads, which also rotate the file if that is enabled. */
void log_files_start(void);
/* Stops the rotation, which the next process may take over. */
void log_files_stop(void);

#endif
