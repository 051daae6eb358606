/* Keeps a clone of a machine, such as a copied virtual machine, from acting as
 * the original (lib/pki/copy.h). */
#ifndef CMD_LOCAL_CLONE_CHECK_H
#define CMD_LOCAL_CLONE_CHECK_H

#include "cmd/local/local_machine.h"

/* Ends the process if this machine belongs to a cluster, and another machine
 * with the same key is running. */
void clone_check(const struct machine *m);

/* Asks the members at these enrollment addresses whether another machine runs
 * with this machine's key. While they cannot tell, it retries for `wait_ns`. */
bool clone_original_is_running(const struct machine *m, const char *id,
                               const char *members, int64_t wait_ns,
                               struct fault *reterr);

#endif
