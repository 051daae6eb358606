/* Maintenance.Snapshot: the member's state as a file, piece by piece, as fast
 * as the client takes it. */

#include "api/internal.h"
#include "lib/proto/rpc.pb-c.h"
#include "lib/proto/wire.h"

static const struct api_error too_large_for_etcd = {
    GRPC_FAILED_PRECONDITION,
    "cannot save the snapshot in etcd's format: the name of a user or role has "
    "more than 32768 bytes, or there are more than 65534 users or roles; use "
    "'keelfs snapshot save --compact', or delete such users and roles",
    ST_OK};

static const struct api_error too_slow = {
    GRPC_RESOURCE_EXHAUSTED,
    "the snapshot was read too slowly: the store cannot reuse space meanwhile, "
    "and its file has outgrown --quota-backend-bytes; save the snapshot on the "
    "member's machine, and copy it from there",
    ST_OK};

static void on_chunk(struct admin_snapshot *s, struct bytes chunk,
                     uint64_t remaining)
{
    struct api_call *c = container_of(s, struct api_call, snapshot);
    if (c->grpc == NULL) {
        return; /* cancelled already */
    }
    struct buf *b = api_begin(c);
    wire_add_number(b, 2, remaining);
    wire_add_bytes(b, 3, chunk);
    wire_add_text(b, 4, c->api->options.cluster_version);
    if (api_send(c)) {
        admin_snapshot_next(c->api->admin, s);
    }
}

static void resume(struct api_call *c)
{
    if (c->waiting != NULL) {
        admin_snapshot_next(c->api->admin, &c->snapshot);
    }
}

static void done(struct kv_call *call)
{
    struct api_call *c = container_of(call, struct api_call, snapshot.call);
    if (call->status == ST_QUOTA ||
        (call->status == ST_TOO_LARGE && !c->snapshot.compact)) {
        if (api_call_returned(c)) {
            api_fail(c,
                     call->status == ST_QUOTA ? too_slow : too_large_for_etcd);
        }
    } else if (api_call_back_from_disk(c)) {
        times_note(&c->api->snapshots, loop_now_ns() - c->began_ns);
        api_end(c);
    }
}

void api_snapshot(struct api_call *c, struct bytes message)
{
    const Etcdserverpb__SnapshotRequest *request =
        api_unpack(c, &etcdserverpb__snapshot_request__descriptor, message);
    if (request == NULL) {
        return;
    }
    c->snapshot = (struct admin_snapshot){.on_chunk = on_chunk,
                                          .compact = request->compact};
    if (api_submit_admin(c, &c->snapshot.call, done)) {
        c->resume = resume;
        admin_snapshot(c->api->admin, &c->snapshot);
    }
}
