/* The checks that the new process of a reload runs while the old process still
 * serves, in addition to the checks of every start. */
#ifndef CMD_SERVER_RELOAD_CHECK_H
#define CMD_SERVER_RELOAD_CHECK_H

#include "cmd/server/options/server_options.h"

/* Fails if the data directory is not the running member's, or if a listen
 * address does not belong to this machine, clashes with another one, or is in
 * use by a third process. */
enum status reload_check(const struct server_options *o,
                         struct fault *reterr) MUST_USE;

/* Fails if the new peer certificates would cut this member off from the others.
 * Members that are down are ignored. */
enum status reload_check_certificates(const struct server_options *o,
                                      const struct server_tls *tls,
                                      struct fault *reterr) MUST_USE;

#endif
