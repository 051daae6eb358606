/* Runs a member, its mounts and its client ports until they stop. */
#ifndef CMD_SERVER_LIFECYCLE_H
#define CMD_SERVER_LIFECYCLE_H

#include "cmd/server/handover.h"
#include "cmd/server/options/server_options.h"
#include "cmd/server/server_tls.h"
#include "fs/fs.h"

/* Instead of an exit status: this process must start the member again. */
#define START_AGAIN (-1)

/* is_reload: the member ran until just now, in this process or the previous
 * one. *ret_successor: who is to go on with *mounted; pid 0: nobody. */
int lifecycle_run(const struct server_options *given,
                  const struct fs_options *fs_options, struct server_tls *tls,
                  bool is_reload, struct handover *mounted,
                  struct successor *ret_successor);

#endif
