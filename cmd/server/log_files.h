/* The log's outputs: --log-outputs, --log-format and --enable-log-rotation. */
#ifndef CMD_SERVER_LOG_FILES_H
#define CMD_SERVER_LOG_FILES_H

#include "cmd/server/options/server_options.h"

/* Opens all outputs and passes them to lib/base/log.h. If standard error is not
 * among them, it is redirected to the first output, unless that is the journal.
 * Also opens the access log. Fails if an output cannot be opened. */
enum status log_files_open(const struct server_options *o,
                           struct fault *reterr) MUST_USE;

/* Starts the log's threads, which also rotate the file if that is enabled. */
enum status log_files_start(struct fault *reterr) MUST_USE;
/* Stops rotating, so that the new process of a reload can rotate the file. */
void log_files_stop(void);

#endif
