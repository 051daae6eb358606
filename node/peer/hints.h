/* A hint is a member's new peer URL that the replicated member list does not
 * have yet. Hints are needed when most members have changed their address,
 * because they must reach each other before they can commit their new URLs. A
 * hint is tried before the member's recorded URLs, and expires when those
 * change. Hints are kept only in memory. */
#ifndef NODE_PEER_HINTS_H
#define NODE_PEER_HINTS_H

#include <stdint.h>

#define NODE_HINT_SIZE 300

struct node;

/* Does nothing for an unknown member, or for a URL that is too long. */
void node_set_hint(struct node *n, uint64_t member, const char *url);
/* Returns NULL if the member has no hint. */
const char *node_hint(const struct node *n, uint64_t member);
/* Drops the hints of members whose recorded URLs have changed. Call it when the
 * member list changes. */
void node_expire_hints(struct node *n);

/* Whether this member can send messages to the given member. After addresses
 * have changed, a member may receive its leader's messages but have no address
 * to respond to. */
bool node_reaches(struct node *n, uint64_t member);

#endif
