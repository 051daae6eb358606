/* Keeps this machine's accounts current for an event loop. A thread reads them
 * whenever /etc changes, and on request. Only account_watch_await() blocks. */
#ifndef LIB_KV_ACCOUNT_WATCH_H
#define LIB_KV_ACCOUNT_WATCH_H

#include "lib/kv/accounts.h"

struct account_watch;

/* Starts the first reading. */
struct account_watch *account_watch_new(void);
void account_watch_free(struct account_watch *w); /* accepts NULL */
/* Waits up to a second for the first reading, before the loop serves anyone. */
void account_watch_await(struct account_watch *w);

/* Returns the accounts of the last successful reading; there are none before
 * the first. They are valid until the next call of any function here. */
const struct accounts *account_watch_get(struct account_watch *w);

/* Whether a new reading would give the same accounts. It compares the files'
 * attributes, but only just after a reading, while the kernel has them cached.
 */
bool account_watch_is_current(struct account_watch *w);

/* Requests a reading, and returns its ticket, which is not 0. */
uint64_t account_watch_request(struct account_watch *w);
/* Returns EINPROGRESS until a reading that began after that request has ended,
 * and then 0 or its errno. Ticket 0 stands for the first reading. */
int account_watch_result(struct account_watch *w, uint64_t ticket);

#endif
