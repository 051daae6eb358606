/* How the log calls a member: "c1e0f6777bf0565a (n2)", or only by its ID while
 * its name is unknown. */
#ifndef NODE_REPLICA_MEMBERS_MEMBER_LABEL_H
#define NODE_REPLICA_MEMBERS_MEMBER_LABEL_H

#include "node/replica/members/membership.h"

struct member_label {
    char text[96];
};

struct member_label member_label(uint64_t id, struct bytes name);
struct member_label member_label_in(const struct membership *m, uint64_t id);

#endif
