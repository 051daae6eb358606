/* See leases.h. */

#include <time.h>

#include "client/message.h"
#include "client/mirror/internal.h"
#include "lib/kv/links.h"
#include "lib/kv/locks.h"

/* The first lease on a range lasts a few round trips, which is enough for a
 * system call or two. A longer lease would delay the mount's own writes,
 * because the lookups before a write take a lease, and the write must wait for
 * it to expire. While reads continue, later leases on the range last longer. */
#define FIRST_ROUND_TRIPS 4
#define FIRST_EXTRA_NS    NS_PER_MS
#define GROWTH            4

/* The pause after a failed request doubles from 2 ms to 128 ms. */
#define FAILURES_MAX 7u

static int64_t boot_ns(void)
{
    struct timespec now;
    must(clock_gettime(CLOCK_BOOTTIME, &now) == 0);
    return now.tv_sec * INT64_C(1000000000) + now.tv_nsec;
}

void mirror_leases_fini(struct mirror_leases *l)
{
    for (size_t i = 0; i < MIRROR_LEASES_MAX; i++) {
        buf_fini(&l->slots[i].directory);
    }
    buf_fini(&l->directory);
}

/* --- the range that a read needs --- */

/* Returns the i-th range of a read, or NULL after the last one. */
static const struct kv_range_spec *spec_at(const struct mirror_request *req,
                                           size_t i)
{
    if (!req->is_txn) {
        return i == 0 ? &container_of(req->call, struct kv_range, call)->spec
                      : NULL;
    }
    const struct kv_txn_spec *txn =
        &container_of(req->call, struct kv_txn, call)->spec;
    return i < txn->success_count && message_txn_is_read(txn)
               ? &txn->success[i].range
               : NULL;
}

/* Returns the direct subdirectory of `root` that contains the key, or an empty
 * name if there is none. */
static struct bytes subdirectory_of(struct bytes root, struct bytes key)
{
    for (size_t i = root.size; i < key.size; i++) {
        if (key.data[i] == '/') {
            return (struct bytes){key.data, i + 1};
        }
    }
    return BYTES_NONE;
}

static bool is_below(const struct kv_keys *keys, struct bytes directory)
{
    const struct bytes name = {directory.data, directory.size - 1};
    return bytes_starts_with(keys->key, directory) &&
           (keys_single(keys) || bytes_starts_with(keys->end, directory) ||
            (keys->end.size == directory.size &&
             bytes_starts_with(keys->end, name) &&
             keys->end.data[name.size] == '/' + 1));
}

static bool tree_covers(struct bytes directory, const struct kv_keys *keys)
{
    const struct bytes name = {directory.data, directory.size - 1};
    return is_below(keys, directory) ||
           (keys_single(keys) && bytes_equal(keys->key, name));
}

/* Returns true if a range lease on the mount's root covers the read. That lease
 * covers the files directly in the root, and listings that name its
 * subdirectories without their contents. It does not cover a subdirectory's
 * times, which must be exact only when that directory alone is read. */
static bool root_covers(struct bytes root, const struct kv_range_spec *spec)
{
    const struct kv_keys *keys = &spec->keys;
    const size_t from = subdirectory_of(root, keys->key).size;
    if (!is_below(keys, root)) {
        return false;
    }
    if (keys_single(keys)) {
        return from == 0;
    }
    if (!spec->grouped || subdirectory_of(root, keys->end).size > 0) {
        return false;
    }
    return from == 0 ? spec->group_from <= root.size
                     : from == keys->key.size && spec->group_from < from;
}

/* Returns the directory to lease for a read whose first key is `key`. The key
 * begins with the mount's prefix. */
static struct bytes choose_directory(struct mirror *m, struct bytes key)
{
    const struct bytes root = m->options.lease_root;
    struct buf *named = &m->leases.directory;
    if (subdirectory_of(root, key).size > 0) {
        return subdirectory_of(root, key);
    }
    buf_clear(named);
    buf_append(named, key);
    buf_append_byte(named, '/');
    return key.size > root.size && mirror_has_below(&m->keys, buf_bytes(named))
               ? buf_bytes(named)
               : root;
}

/* Returns the directory whose range lease would cover the read, or an empty
 * name if the read cannot use a lease. The result is valid until the next
 * call. */
static struct bytes directory_for(const struct mirror_request *req)
{
    struct mirror *m = req->mirror;
    const struct bytes root = m->options.lease_root;
    if (root.size == 0 || !m->is_native || !m->is_loaded ||
        req->sync != SYNC_NONE || req->call == NULL ||
        !req->call->any_revision || (m->gate != NULL && m->gate->is_refused)) {
        return BYTES_NONE;
    }
    const struct kv_range_spec *spec = spec_at(req, 0);
    if (spec == NULL || !bytes_starts_with(spec->keys.key, root)) {
        return BYTES_NONE;
    }
    const struct bytes directory = choose_directory(m, spec->keys.key);
    for (size_t i = 0; (spec = spec_at(req, i)) != NULL; i++) {
        if (spec->revision > 0 || spec->time_ns != 0 || spec->quota ||
            kv_is_lock(spec->keys.key) ||
            !(directory.size == root.size
                  ? root_covers(root, spec)
                  : tree_covers(directory, &spec->keys))) {
            return BYTES_NONE;
        }
    }
    return directory.size <= KV_RANGE_DIRECTORY_MAX ? directory : BYTES_NONE;
}

bool mirror_reads_hard_link(const struct mirror_request *req)
{
    const struct kv_range_spec *spec;
    for (size_t i = 0; (spec = spec_at(req, i)) != NULL; i++) {
        const struct mirror_entry *e =
            mirror_find(&req->mirror->keys, spec->keys.key);
        if (e != NULL &&
            kv_link_of(payload_bytes(e->attrs), e->mod_revision).count > 1) {
            return true;
        }
    }
    return false;
}

/* --- requesting and recording range leases --- */

static struct mirror_lease *find(struct mirror_leases *l,
                                 struct bytes directory)
{
    for (size_t i = 0; i < MIRROR_LEASES_MAX && directory.size > 0; i++) {
        if (bytes_equal(buf_bytes(&l->slots[i].directory), directory)) {
            return &l->slots[i];
        }
    }
    return NULL;
}

/* Adds a lease for the directory, in the slot that was used longest ago. */
static struct mirror_lease *add(struct mirror_leases *l, struct bytes directory)
{
    struct mirror_lease *oldest = l->slots;
    for (size_t i = 1; i < MIRROR_LEASES_MAX; i++) {
        if (l->slots[i].retry_ns < oldest->retry_ns) {
            oldest = &l->slots[i];
        }
    }
    buf_fini(&oldest->directory);
    *oldest = (struct mirror_lease){0};
    buf_append(&oldest->directory, directory);
    return oldest;
}

int64_t mirror_leased_revision(const struct mirror_request *req)
{
    struct mirror *m = req->mirror;
    const struct mirror_lease *lease = find(&m->leases, directory_for(req));
    return lease != NULL && lease->epoch == m->epoch &&
                   boot_ns() < lease->until_ns
               ? lease->revision
               : 0;
}

/* Returns the lease duration to request. `last` is the range's previous lease,
 * or NULL. */
static int64_t wanted_ns(const struct mirror_leases *l,
                         const struct mirror_lease *last, int64_t now_ns)
{
    int64_t ns = FIRST_ROUND_TRIPS * l->round_trip_ns + FIRST_EXTRA_NS;
    if (last != NULL && now_ns < last->until_ns + KV_RANGE_LEASE_NS &&
        ns < GROWTH * last->duration_ns) {
        ns = GROWTH * last->duration_ns;
    }
    return l->round_trip_ns > 0 && ns < KV_RANGE_LEASE_NS ? ns
                                                          : KV_RANGE_LEASE_NS;
}

void mirror_lease_begin(const struct mirror_request *req,
                        struct mirror_lease_request *q, struct kv_range *read)
{
    struct mirror *m = req->mirror;
    const struct bytes directory = directory_for(req);
    const struct mirror_lease *last = find(&m->leases, directory);
    *q = (struct mirror_lease_request){.sent_ns = boot_ns(), .epoch = m->epoch};
    /* Request no lease if it would expire before the response arrives, because
     * it would only delay writes. */
    if (directory.size == 0 || m->leases.round_trip_ns >= KV_RANGE_LEASE_NS ||
        (last != NULL && q->sent_ns < last->retry_ns)) {
        return;
    }
    buf_append(&q->directory, directory);
    read->lease = (struct kv_range_lease){
        .directory = buf_bytes(&q->directory),
        .scope = directory.size == m->options.lease_root.size ? KV_RANGE_ENTRIES
                                                              : KV_RANGE_TREE,
        .wanted_ns = wanted_ns(&m->leases, last, q->sent_ns)};
}

/* Updates the estimated round-trip time. It falls at once, but one slow
 * response raises it only a little. */
static void note_round_trip(struct mirror_leases *l, int64_t took_ns)
{
    const int64_t limit_ns = l->round_trip_ns + l->round_trip_ns / 4;
    l->round_trip_ns = limit_ns > 0 && limit_ns < took_ns ? limit_ns : took_ns;
}

/* Records the response to a request for a range lease. The lease's duration is
 * measured from when the request was sent, so the lease expires on this mount
 * before it expires at the leader. */
static void record(struct mirror_leases *l,
                   const struct mirror_lease_request *q,
                   const struct kv_range *read, int64_t now_ns)
{
    struct mirror_lease *lease = find(l, read->lease.directory);
    lease = lease != NULL ? lease : add(l, read->lease.directory);
    lease->epoch = q->epoch;
    lease->revision = read->call.header.revision;
    lease->duration_ns = read->lease.granted_ns;
    lease->until_ns = q->sent_ns + lease->duration_ns;
    lease->retry_ns = now_ns;
    if (now_ns < lease->until_ns) {
        lease->failures = 0;
    } else {
        lease->failures += lease->failures < FAILURES_MAX;
        lease->retry_ns += NS_PER_MS << lease->failures;
    }
}

void mirror_lease_end(struct mirror *m, struct mirror_lease_request *q,
                      const struct kv_range *read)
{
    const int64_t now_ns = boot_ns();
    if (read->call.status == ST_OK) {
        note_round_trip(&m->leases, now_ns - q->sent_ns);
        if (read->lease.wanted_ns > 0) {
            record(&m->leases, q, read, now_ns);
        }
    }
    buf_fini(&q->directory);
}
