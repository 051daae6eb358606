/* Serves the pulses of mount-only machines (admin/status/pulse.h), and
 * exchanges sightings of those machines with the other members. It runs on the
 * event loop. */
#ifndef ADMIN_ENROLL_PULSES_H
#define ADMIN_ENROLL_PULSES_H

#include "admin/enroll/sightings.h"
#include "admin/status/report.h"

struct pulses *pulses_new(struct loop *loop, struct node *node,
                          struct reporter *reporter,
                          struct sightings *sightings, int64_t cert_lifetime_s);
void pulses_free(struct pulses *p); /* accepts NULL */

/* `user` is the name in the caller's certificate. Fails with ST_INVALID for a
 * malformed message, and with ST_DENIED unless the user is a mount-only
 * machine. */
enum status pulses_serve(struct pulses *p, const char *user,
                         struct bytes message, struct buf *response) MUST_USE;

/* The enrollment thread calls the following functions. */

/* Takes the CAs and addresses that a renewal would return now. */
void pulses_set_files(struct pulses *p, const struct buf *files);
/* Adds to the response of a renewal the hashes with which the machine may send
 * pulses instead. */
void pulses_offer(const struct buf *record, struct buf *response);

#endif
