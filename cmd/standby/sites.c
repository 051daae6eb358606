#include "cmd/standby/sites.h"

#include <stdlib.h>
#include <sys/random.h>

#include "cmd/common/progress.h"
#include "cmd/ctl/binary_data.h"
#include "lib/kv/prefix.h"
#include "lib/proto/extension.h"

#define PAGE_KEYS   1000
#define RETRY_MS    200
#define PROBE_TTL_S 60
/* Lock records and checkpoints have keys with this prefix. */
#define RESERVED ((struct bytes){(const uint8_t *)"\0keelfs/", 8})

struct sites sites;

/* --- keys and names --- */

ProtobufCBinaryData site_key(enum site site, struct bytes name, struct buf *to)
{
    buf_clear(to);
    buf_append(to, sites.prefix[site]);
    buf_append(to, name);
    return (ProtobufCBinaryData){to->size, to->data};
}

void site_range(enum site site, ProtobufCBinaryData *ret_key,
                ProtobufCBinaryData *ret_end)
{
    static struct buf ends[2];
    const struct bytes prefix = sites.prefix[site];
    uint8_t *end = buf_reserve(&ends[site], prefix.size + 1);
    *ret_end = (ProtobufCBinaryData){prefix_end_write(end, prefix), end};
    *ret_key = prefix.size > 0
                   ? (ProtobufCBinaryData){prefix.size, (uint8_t *)prefix.data}
                   : *ret_end;
}

bool site_item(enum site site, const Mvccpb__KeyValue *kv,
               const Etcdserverpb__Extra *extra, struct kv_item *ret)
{
    static const Etcdserverpb__Extra none = ETCDSERVERPB__EXTRA__INIT;
    const struct bytes key = bytes_in(kv->key);
    if (!bytes_starts_with(key, sites.prefix[site])) {
        return false;
    }
    extra = extra != NULL ? extra : &none;
    *ret = (struct kv_item){.key = bytes_after(key, sites.prefix[site].size),
                            .value = bytes_in(kv->value),
                            .value_size = extra->value_size,
                            .create_revision = kv->create_revision,
                            .mod_revision = kv->mod_revision,
                            .lease = kv->lease,
                            .ino = extra->ino,
                            .mtime_ns = extra->mtime_ns,
                            .written_ns = extra->written_ns,
                            .attrs = bytes_in(extra->attrs),
                            .value_sum = extra->value_sum,
                            .attrs_older = extra->attrs_older};
    /* A prefix cannot contain a NUL, so only a name can be a reserved key. */
    const bool is_a_key = sites.prefix[SITE_SOURCE].size == 0 ||
                          sites.prefix[SITE_DESTINATION].size == 0;
    return !is_a_key ||
           (ret->key.size > 0 && !bytes_starts_with(ret->key, RESERVED));
}

bool site_item_at(enum site site, const Etcdserverpb__RangeResponse *r,
                  size_t i, struct kv_item *ret)
{
    return i < r->n_kvs &&
           site_item(site, r->kvs[i], i < r->n_extras ? r->extras[i] : NULL,
                     ret);
}

/* --- requests --- */

static bool is_outage(void)
{
    return session_error().code == GRPC_UNAVAILABLE ||
           session_error().code == GRPC_DEADLINE_EXCEEDED;
}

static void *try_once(enum site site, const char *path, struct bytes request,
                      const ProtobufCMessageDescriptor *response_type,
                      const char **ret_why)
{
    session_select_cluster(sites.has_one_cluster ? SITE_SOURCE : site);
    void *response = session_try_bytes(path, request, response_type, ret_why);
    session_select_cluster(SITE_SOURCE);
    if (response == NULL && session_interrupted) {
        progress_end();
        exit(0);
    }
    return response;
}

void *site_try(enum site site, const char *path, struct bytes request,
               const ProtobufCMessageDescriptor *response_type,
               const char **ret_why)
{
    void *response = try_once(site, path, request, response_type, ret_why);
    if (response == NULL && sites.retries && is_outage()) {
        progress_hide();
        ctl_warn("waiting for the %s: %s",
                 site == SITE_SOURCE ? "source" : "standby", *ret_why);
    }
    while (response == NULL && sites.retries && is_outage()) {
        session_wait(NULL, RETRY_MS);
        response = try_once(site, path, request, response_type, ret_why);
    }
    return response;
}

void site_free(void *response)
{
    if (response != NULL) {
        protobuf_c_message_free_unpacked(response, NULL);
    }
}

static Etcdserverpb__StatusResponse *try_status(enum site site,
                                                const char **ret_why)
{
    return site_try(site, "/etcdserverpb.Maintenance/Status", BYTES_NONE,
                    &etcdserverpb__status_response__descriptor, ret_why);
}

Etcdserverpb__StatusResponse *site_status(enum site site)
{
    const char *why;
    Etcdserverpb__StatusResponse *r = try_status(site, &why);
    if (r == NULL) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    return r;
}

bool site_is_keelfs(enum site site)
{
    const char *why;
    Etcdserverpb__StatusResponse *r = try_status(site, &why);
    bool is_keelfs = false;
    /* etcd may refuse the request to a user who is not root. */
    if (r == NULL && is_outage()) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    for (unsigned i = 0; r != NULL && i < r->base.n_unknown_fields; i++) {
        is_keelfs |= r->base.unknown_fields[i].tag == EXTENSION_REQUEST_MAX;
    }
    site_free(r);
    return is_keelfs;
}

static void *try_message(enum site site, const char *path,
                         const ProtobufCMessage *message,
                         const ProtobufCMessageDescriptor *response_type,
                         const char **ret_why)
{
    scoped_buf request = {0};
    (void)protobuf_c_message_pack(
        message,
        buf_extend(&request, protobuf_c_message_get_packed_size(message)));
    return try_once(site, path, buf_bytes(&request), response_type, ret_why);
}

/* Cluster IDs cannot decide this: a restored copy has the same ID, and so do
 * any two members with default settings. A lease needs no permission at the
 * source, and creates no revision. */
bool sites_are_one_cluster(void)
{
    Etcdserverpb__LeaseGrantRequest grant =
        ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseTimeToLiveRequest ask =
        ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke =
        ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    const char *why;
    uint64_t id;
    if (getrandom(&id, sizeof id, 0) != (ssize_t)sizeof id) {
        ctl_fail(CTL_ERROR, "cannot get a random number from the kernel");
    }
    grant.id = ask.id = revoke.id = (int64_t)(id >> 1 | 1);
    grant.ttl = PROBE_TTL_S;
    void *granted = try_message(
        SITE_DESTINATION, "/etcdserverpb.Lease/LeaseGrant", &grant.base,
        &etcdserverpb__lease_grant_response__descriptor, &why);
    if (granted == NULL) {
        return false;
    }
    site_free(granted);
    Etcdserverpb__LeaseTimeToLiveResponse *r = try_message(
        SITE_SOURCE, "/etcdserverpb.Lease/LeaseTimeToLive", &ask.base,
        &etcdserverpb__lease_time_to_live_response__descriptor, &why);
    const bool has_lease = r != NULL && r->grantedttl > 0;
    site_free(r);
    site_free(try_message(
        SITE_DESTINATION, "/etcdserverpb.Lease/LeaseRevoke", &revoke.base,
        &etcdserverpb__lease_revoke_response__descriptor, &why));
    return has_lease;
}

Etcdserverpb__RangeResponse *site_read(enum site site, const char *path,
                                       const Etcdserverpb__RangeRequest *q)
{
    scoped_buf request = {0};
    const char *why;
    (void)protobuf_c_message_pack(
        &q->base,
        buf_extend(&request, protobuf_c_message_get_packed_size(&q->base)));
    Etcdserverpb__RangeResponse *r =
        (site == SITE_SOURCE ? try_once : site_try)(
            site, path, buf_bytes(&request),
            &etcdserverpb__range_response__descriptor, &why);
    if (r == NULL &&
        !(sites.retries &&
          (is_outage() || session_error().code == GRPC_OUT_OF_RANGE))) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    return r;
}

Etcdserverpb__RangeResponse *site_get(enum site site, struct bytes name,
                                      int64_t revision, bool with_value)
{
    Etcdserverpb__RangeRequest q = ETCDSERVERPB__RANGE_REQUEST__INIT;
    scoped_buf key = {0};
    q.key = site_key(site, name, &key);
    q.revision = revision;
    q.keys_only = !with_value;
    q.extended = true;
    return site_read(site, SITE_RANGE, &q);
}

/* --- listings --- */

static void read_page(struct listing *l)
{
    Etcdserverpb__RangeRequest q = ETCDSERVERPB__RANGE_REQUEST__INIT;
    scoped_buf next = {0};
    site_range(l->site, &q.key, &q.range_end);
    if (l->page != NULL) { /* continue after the last key */
        buf_append(&next, bytes_in(l->page->kvs[l->page->n_kvs - 1]->key));
        buf_append_byte(&next, 0);
        q.key = (ProtobufCBinaryData){next.size, next.data};
        site_free(l->page);
    }
    q.limit = PAGE_KEYS;
    q.keys_only = sites.has_records;
    /* The destination is written while it is listed, but only at names that the
     * listing has passed. */
    q.revision = l->site == SITE_SOURCE ? l->revision : 0;
    /* Unlike KV.Range, Mount.Range does not count the rest of the range. */
    l->page = site_read(
        l->site, sites.has_records ? "/keelfspb.Mount/Range" : SITE_RANGE, &q);
    l->at = 0;
    l->failed = l->page == NULL;
    if (!l->failed && l->revision == 0) {
        l->revision = session_revision(l->page->header);
        l->count = l->page->count;
    }
}

bool listing_next(struct listing *l, struct kv_item *ret)
{
    while (!l->failed) {
        if (l->page != NULL && l->at < l->page->n_kvs) {
            if (site_item_at(l->site, l->page, l->at++, ret)) {
                return true;
            }
        } else if (l->page == NULL || (l->page->more && l->page->n_kvs > 0)) {
            read_page(l);
        } else {
            break;
        }
    }
    return false;
}

void listing_fini(struct listing *l)
{
    site_free(l->page);
    l->page = NULL;
}
