/* The request that sets how mounts store owners. */

#include "store/owners.h"
#include "node/replica/replica_internal.h"

void replica_owners(struct replica *r, struct admin_owners *call)
{
    (void)replica_submit(r, &call->call, PENDING_OWNERS, true,
                         replica_has_leader(r));
}

enum status replica_encode_owners(struct replica *r, struct store_stamp stamp,
                                  const struct pending *p)
{
    stamp.format = replica_format_up_to(r, STORE_OWNERS_FORMAT);
    if (stamp.format < STORE_OWNERS_FORMAT) {
        return ST_OLD_MEMBER;
    }
    store_encode_owners(
        &stamp, container_of(p->call, struct admin_owners, call)->by_name,
        &r->command);
    return ST_OK;
}
