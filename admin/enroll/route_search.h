/* Finds out at which address this machine reaches each member, and keeps the
 * file of routes (lib/net/routes.h) in the PKI directory `dir`. */
#ifndef ADMIN_ENROLL_ROUTE_SEARCH_H
#define ADMIN_ENROLL_ROUTE_SEARCH_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

/* A file in the PKI directory, and a field beside PKI_MEMBERS: the enrollment
 * addresses on which members listen although they advertise others. */
#define PKI_PRIVATE "private"

/* Appends that address, given a member's lists of URLs. Returns false if it has
 * none, or if its clients arrive elsewhere. */
bool route_write_private(const char *advertise_peer_urls,
                         const char *listen_peer_urls,
                         const char *listen_client_urls, struct buf *to);
/* Writes that file, or deletes it if the list is empty. */
enum status route_store_private(const char *dir, const char *list,
                                struct fault *reterr) MUST_USE;
/* Records one route, or deletes it if both addresses are equal. */
enum status route_set(const char *dir, const char *advertised,
                      const char *actual, struct fault *reterr) MUST_USE;

/* Asks the members' known addresses, and those in the list `more`, which member
 * responds there. It blocks for up to two seconds, but returns at once if only
 * advertised addresses are known. Returns false if it should be repeated,
 * because a member has not responded or the file cannot be written. */
bool route_search(const char *dir, const char *more);

/* Runs a member's searches in a thread. `own` is its private address, or "". */
struct route_searcher;
struct route_searcher *route_searcher_new(const char *dir, const char *own);
/* Starts a search if one is due. Call it about once a second. */
void route_searcher_tick(struct route_searcher *s);
/* Makes the next tick start a search, because the files may have changed. */
void route_searcher_hurry(struct route_searcher *s);
/* Makes the next tick start a search that also tries `address`, unless that is
 * "". */
void route_searcher_suggest(struct route_searcher *s, const char *address);
void route_searcher_free(struct route_searcher *s);

#endif
