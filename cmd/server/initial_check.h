/* The gate InitialCorruptCheck: before a member serves anybody, all that it
 * stores is read, and its hash compared with those of the other members. */
#ifndef CMD_SERVER_INITIAL_CHECK_H
#define CMD_SERVER_INITIAL_CHECK_H

#include "lib/kv/admin.h"
#include "lib/net/loop.h"
#include "lib/net/tls/tls.h"

struct initial_check;

/* When the node is ready.  tls: for members whose client ports have it; NULL:
 * those are left out.  done(arg, …) is called once, later, unless it is
 * freed before.  Members that cannot be asked, or have compacted otherwise, are
 * left out.
 *   ST_CORRUPT  a record is damaged, or another member has something else
 *   others      the store cannot be read */
struct initial_check *initial_check_start(
    struct loop *l, struct admin *admin, struct tls *tls,
    void (*done)(void *arg, enum status st, const struct fault *fault),
    void *arg);
/* Before the node ends. NULL is fine. */
void initial_check_free(struct initial_check *c);

#endif
