/* A ticket lets the keeper of a stopped member's locks (fs-L14) act without a
 * login, because a member has no password. It is sent as a token, and is valid
 * for one lock session: api/auth/README.md says what it permits.
 *
 * It is derived from the salted hash of root's password, which every member has
 * and the API shows only in a snapshot. So it needs no stored state, and
 * outlasts restarts, but not a change of that password. */
#ifndef LIB_KV_LOCK_TICKET_H
#define LIB_KV_LOCK_TICKET_H

#include "lib/base/buf.h"

#define KV_LOCK_TICKET_USER "root"
/* The lease's ID follows, in hexadecimal, and then '-' and a digest. */
#define KV_LOCK_TICKET_START "lock-"

/* Appends the ticket. Returns false if `secret`, the hash, is empty. */
bool kv_lock_ticket(struct bytes secret, int64_t lease, struct buf *to);

#endif
