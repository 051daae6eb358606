/* Decides which command format the cluster may use.
 *
 * A format takes effect with the first command that is proposed while every
 * member is connected and supports it. From then on the format is recorded in
 * the store, and stays in effect even while members are disconnected.
 *
 * AUTH_LARGE_FORMAT also waits for a change of users that needs it (auth.c), so
 * that smaller clusters can go back to a release without it. */

#include "lib/base/log.h"
#include "lib/kv/auth_limits.h"
#include "node/replica/members/membership.h"
#include "node/replica/replica_internal.h"
#include "store/auth_state.h"

unsigned replica_peer_version(const struct replica *r, uint64_t member)
{
    return r->options.peer_version == NULL
               ? STORE_FORMAT_MAX
               : r->options.peer_version(r->options.host, member);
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
            const unsigned version = replica_peer_version(r, id);
            format = version < format ? version : format;
        }
    }
    return (uint8_t)(format > lowest ? format : lowest);
}

uint8_t replica_format(const struct replica *r)
{
    return replica_format_up_to(r, AUTH_LARGE_FORMAT - 1);
}

void replica_tick_format(struct replica *r)
{
    const size_t size = store_users(r->store)->size_bytes;
    if (store_format(r->store) >= AUTH_LARGE_FORMAT) {
        if (!r->logged_large_format) {
            log_info("the cluster uses data format 8, which 0.10.0 cannot "
                     "open, because users, roles and machines outgrew 1 MiB");
        }
        r->logged_large_format = true;
    } else if (size >= AUTH_SMALL_BYTES_MAX / 10 * 9 && !r->logged_many_users) {
        log_warn("users, roles and machines take %zu KiB; beyond 1 MiB, the "
                 "cluster would switch to data format 8 and could not go back "
                 "to 0.10.0; to keep that possibility, remove some",
                 size >> 10);
        r->logged_many_users = true;
    }
}
