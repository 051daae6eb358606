#include "cmd/standby/leases.h"

#include <string.h>

#include "cmd/standby/sites.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/time_units.h"
#include "lib/proto/wire.h"

/* A parked TTL is PARKED, plus 12 bits that identify the standby, plus 20 bits
 * for the source's TTL: seconds, or with IN_HOURS hours. */
#define PARKED        (INT64_C(1) << 32)
#define IN_HOURS      (INT64_C(1) << 19)
#define TTL_MASK      (2 * IN_HOURS - 1)
#define COLLECTED_MIN 2 /* leases that one leases_collect() examines */

typedef Etcdserverpb__LeaseTimeToLiveResponse lease_facts;

static struct {
    int64_t parked[4093]; /* a cache of leases that exist */
    size_t granted;       /* since the last leases_collect() */
    Etcdserverpb__LeaseLeasesResponse *list;
    size_t examined;
} leases;

static int64_t standby_hash(void)
{
    return crc32c(0, sites.prefix[SITE_DESTINATION]) ^ 0x6b65656c;
}

static int64_t parked_base(void)
{
    return PARKED | (standby_hash() & ~TTL_MASK);
}

static int64_t *cache_slot(int64_t id)
{
    return &leases.parked[(uint64_t)id % count_of(leases.parked)];
}

int64_t leases_twin(int64_t id)
{
    const int64_t twin = id ^ (standby_hash() << 31 | 1);
    return id != 0 && twin != 0 ? twin : id;
}

/* --- requests --- */

/* Frees the request. Returns NULL if the lease already exists or is missing. */
static void *send_request(enum site site, const char *path, struct buf *request,
                          const ProtobufCMessageDescriptor *response_type)
{
    const char *why;
    void *r = site_try(site, path, buf_bytes(request), response_type, &why);
    buf_fini(request);
    if (r == NULL && session_error().status != ST_LEASE_EXISTS &&
        session_error().status != ST_LEASE_NOT_FOUND) {
        ctl_fail(CTL_ERROR,
                 "cannot carry a lease over to the standby: %s; run this "
                 "command again",
                 why);
    }
    return r;
}

/* Sends a request that consists of the fields 1 and 2. */
static void *call(enum site site, const char *path, int64_t first,
                  int64_t second,
                  const ProtobufCMessageDescriptor *response_type)
{
    struct buf request = {0};
    wire_add_number(&request, 1, (uint64_t)first);
    wire_add_number(&request, 2, (uint64_t)second);
    return send_request(site, path, &request, response_type);
}

static void grant(int64_t id, int64_t ttl_s)
{
    site_free(call(SITE_DESTINATION, "/etcdserverpb.Lease/LeaseGrant", ttl_s,
                   id, &etcdserverpb__lease_grant_response__descriptor));
}

static lease_facts *read_lease(enum site site, int64_t id, bool with_keys)
{
    return call(site, "/etcdserverpb.Lease/LeaseTimeToLive", id, with_keys,
                &etcdserverpb__lease_time_to_live_response__descriptor);
}

/* Returns false if the new lease has expired. */
static bool attach(struct bytes key, int64_t parked)
{
    enum { COMPARE = 1, TARGET = 2, COMPARED_KEY = 3, COMPARED_LEASE = 8 };
    enum { SUCCESS = 2, PUT = 2, KEY = 1, LEASE = 3, IGNORE_VALUE = 5 };
    struct buf txn = {0};
    const size_t compare = wire_begin(&txn, COMPARE);
    wire_add_number(&txn, TARGET, ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE);
    wire_add_bytes(&txn, COMPARED_KEY, key);
    wire_add_number(&txn, COMPARED_LEASE, (uint64_t)parked);
    wire_end(&txn, compare);
    const size_t op = wire_begin(&txn, SUCCESS);
    const size_t put = wire_begin(&txn, PUT);
    wire_add_bytes(&txn, KEY, key);
    wire_add_number(&txn, LEASE, (uint64_t)leases_twin(parked));
    wire_add_number(&txn, IGNORE_VALUE, true);
    wire_end(&txn, put);
    wire_end(&txn, op);
    void *r = send_request(SITE_DESTINATION, "/etcdserverpb.KV/Txn", &txn,
                           &etcdserverpb__txn_response__descriptor);
    const bool is_alive = r != NULL;
    site_free(r);
    return is_alive;
}

/* --- parking and starting --- */

int64_t leases_park(int64_t id)
{
    const int64_t parked = leases_twin(id);
    if (id == 0 || *cache_slot(parked) == parked) {
        return parked;
    }
    /* A lease that has ended gets the shortest TTL. */
    lease_facts *r = read_lease(SITE_SOURCE, id, false);
    const int64_t ttl_s = r != NULL && r->grantedttl > 0 ? r->grantedttl : 1;
    const int64_t hours = (ttl_s - 1) / HOUR_S + 1;
    site_free(r);
    grant(parked, parked_base() | (ttl_s < IN_HOURS   ? ttl_s
                                   : hours < IN_HOURS ? IN_HOURS | hours
                                                      : TTL_MASK));
    leases.granted++;
    *cache_slot(parked) = parked;
    return parked;
}

/* If it is a parked lease of this standby, revokes it once it has no keys. */
static void examine(int64_t id, bool starts)
{
    lease_facts *r = read_lease(SITE_DESTINATION, id, false);
    const int64_t code = r != NULL ? r->grantedttl : 0;
    site_free(r);
    if ((code & ~TTL_MASK) != parked_base() ||
        (r = read_lease(SITE_DESTINATION, id, true)) == NULL) {
        return;
    }
    const int64_t ttl_s =
        code % IN_HOURS * ((code & IN_HOURS) != 0 ? HOUR_S : 1);
    size_t left = r->n_keys;
    for (size_t i = 0; starts && i < r->n_keys; i++) {
        const struct bytes key = {r->keys[i].data, r->keys[i].len};
        if (bytes_starts_with(key, sites.prefix[SITE_DESTINATION])) {
            for (bool is_first = i == 0; is_first || !attach(key, id);
                 is_first = false) {
                grant(leases_twin(id), ttl_s);
            }
            left--;
        }
    }
    site_free(r);
    if (left == 0) {
        *cache_slot(id) = 0;
        site_free(call(SITE_DESTINATION, "/etcdserverpb.Lease/LeaseRevoke", id,
                       0, &etcdserverpb__lease_revoke_response__descriptor));
    }
}

static bool has_unexamined(void)
{
    return leases.list != NULL && leases.examined < leases.list->n_leases;
}

static void examine_next(size_t count, bool starts)
{
    if (starts || !has_unexamined()) {
        site_free(leases.list);
        const char *why;
        leases.list = site_try(
            SITE_DESTINATION, "/etcdserverpb.Lease/LeaseLeases", BYTES_NONE,
            &etcdserverpb__lease_leases_response__descriptor, &why);
        if (leases.list == NULL && starts) {
            ctl_fail(CTL_ERROR,
                     "the standby is promoted, but its leases have not "
                     "started: %s; run 'keelfs standby promote' as a user who "
                     "may read and write all keys",
                     why);
        }
        leases.examined = 0;
    }
    for (; count > 0 && has_unexamined(); count--) {
        examine(leases.list->leases[leases.examined++]->id, starts);
    }
}

void leases_collect(void)
{
    examine_next(COLLECTED_MIN + 2 * leases.granted, false);
    leases.granted = 0;
}

void leases_start(void)
{
    examine_next(SIZE_MAX, true);
}
