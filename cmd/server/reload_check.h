/* What the new process of a reload checks while the old one still serves, in
 * addition to the checks of every start. */
#ifndef CMD_SERVER_RELOAD_CHECK_H
#define CMD_SERVER_RELOAD_CHECK_H

#include "cmd/server/options/server_options.h"

/* Fails if the data directory is not the running member's, or if an address to
 * listen at does not belong to this machine or clashes with another one.
 * others: as handover_others(). */
enum status reload_check(const struct server_options *o, const char *others,
                         struct fault *reterr) MUST_USE;

/* Fails if the other members would refuse a peer certificate.  others: as
 * handover_others(); NULL: those of --initial-cluster. */
enum status reload_check_certificates(const struct server_options *o,
                                      const struct server_tls *tls,
                                      const char *others,
                                      struct fault *reterr) MUST_USE;

#endif
