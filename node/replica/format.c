/* Decides which command format the cluster may use.
 *
 * A format takes effect with the first command that is proposed while every
 * member is connected and supports it. From then on the format is recorded in
 * the store, and stays in effect even while members are disconnected.
 *
 * STORE_OWNERS_FORMAT also waits for a change of that setting (owners.c), so
 * that other clusters can go back to a release without it. STORE_BINS_FORMAT
 * belongs to a member's file, and STORE_WITNESS_FORMAT comes with the
 * membership change that sets a witness. */

#include "node/replica/members/membership.h"
#include "node/replica/replica_internal.h"
#include "store/owners.h"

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

uint8_t replica_format_up_to(const struct replica *r, unsigned highest)
{
    const unsigned stored = store_format(r->store);
    const unsigned lowest =
        stored > REPLICA_FORMAT_MIN ? stored : REPLICA_FORMAT_MIN;
    unsigned format = highest;
    for (size_t i = 0; i < r->membership->count && format > lowest; i++) {
        const uint64_t id = r->membership->members[i].id;
        if (id != r->options.member_id) {
            const unsigned version = peer_version(r, id);
            format = version < format ? version : format;
        }
    }
    return (uint8_t)(format > lowest ? format : lowest);
}

uint8_t replica_format(const struct replica *r)
{
    return replica_format_up_to(r, STORE_OWNERS_FORMAT - 1);
}

bool replica_allows_bins(const struct replica *r)
{
    return r->membership->count > 0 &&
           replica_format_up_to(r, STORE_BINS_FORMAT) >= STORE_BINS_FORMAT;
}
