/* Decides which command format the cluster may use.
 *
 * A format takes effect with the first command that is proposed while every
 * member is connected and supports it. From then on the format is recorded in
 * the store, and stays in effect even while members are disconnected. */

#include "node/replica/members/membership.h"
#include "node/replica/replica_internal.h"

static unsigned peer_version(const struct replica *r, uint64_t member)
{
    return r->options.peer_version == NULL
               ? STORE_FORMAT_MAX
               : r->options.peer_version(r->options.host, member);
}

bool replica_is_connected(const struct replica *r, uint64_t member)
{
    return peer_version(r, member) != 0;
}

uint8_t replica_format(const struct replica *r)
{
    const unsigned stored = store_format(r->store);
    const unsigned lowest =
        stored > REPLICA_FORMAT_MIN ? stored : REPLICA_FORMAT_MIN;
    unsigned format = STORE_FORMAT_MAX;
    for (size_t i = 0; i < r->membership->count && format > lowest; i++) {
        const uint64_t id = r->membership->members[i].id;
        if (id != r->options.member_id) {
            const unsigned version = peer_version(r, id);
            format = version < format ? version : format;
        }
    }
    return (uint8_t)(format > lowest ? format : lowest);
}
