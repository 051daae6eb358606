/* The feature gate InitialCorruptCheck. Before a member serves clients, it
 * hashes its whole store and compares the hash with those of the other
 * members. */
#ifndef CMD_SERVER_INITIAL_CORRUPT_CHECK_H
#define CMD_SERVER_INITIAL_CORRUPT_CHECK_H

#include "lib/kv/admin.h"
#include "lib/net/loop.h"
#include "lib/net/tls/tls.h"

struct initial_check;

/* Starts the check once the member is ready. `tls` is for client ports that use
 * TLS; if it is NULL, those members are skipped. So are members that cannot be
 * reached or have a different compact revision. done() is called once, later,
 * unless the check is freed first. Its errors are:
 *   ST_CORRUPT  a record is damaged, or another member's hash differs
 *   others      the store cannot be read */
struct initial_check *initial_check_start(
    struct loop *l, struct admin *admin, struct tls *tls,
    void (*done)(void *arg, enum status st, const struct fault *fault),
    void *arg);
/* Call it before the member stops. Accepts NULL. */
void initial_check_free(struct initial_check *c);

#endif
