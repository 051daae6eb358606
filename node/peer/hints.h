/* Peer URLs that the member list does not have yet.  If most members have
 * moved, they must reach each other before they can commit their new URLs.
 *
 * A hint is tried before the member's recorded URLs, and ends when those
 * change.  It is not stored. */
#ifndef NODE_PEER_HINTS_H
#define NODE_PEER_HINTS_H

#include <stdbool.h>
#include <stdint.h>

#define NODE_HINT_SIZE 300

struct node;

/* Does nothing for an unknown member, or for a URL that is too long. */
void node_set_hint(struct node *n, uint64_t member, const char *url);
/* Returns NULL if the member has no hint. */
const char *node_hint(const struct node *n, uint64_t member);
/* Forgets the hints that have ended. Call it when the member list changes. */
void node_expire_hints(struct node *n);

/* Whether this member can send messages to that one. After a move, a member may
 * hear its leader, and have no address to respond to. */
bool node_reaches(struct node *n, uint64_t member);

#endif
