/* What a server checks and prepares before it opens its data. */
#ifndef CMD_SERVER_START_CHECKS_H
#define CMD_SERVER_START_CHECKS_H

#include "cmd/server/handover.h"
#include "cmd/server/options/server_options.h"
#include "cmd/server/restart.h"
#include "cmd/server/server_tls.h"
#include "fs/fs.h"

/* Everything that can be checked without opening the data. In a reload the old
 * process still serves. */
enum status start_prepare(const struct server_options *o,
                          const struct fs_options *fs_options,
                          struct server_tls *ret,
                          struct fault *reterr) MUST_USE;
struct restart_settings start_restart_settings(const struct server_options *o);
/* It also fills in *waiting, before it looks at any place. */
enum status start_check_places(const struct server_options *o,
                               struct handover *waiting,
                               struct fault *reterr) MUST_USE;
/* Logs the settings that are allowed, but probably wrong. */
void start_warn(const struct server_options *o,
                const struct fs_options *fs_options,
                const struct handover *waiting);

#endif
