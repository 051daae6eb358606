/* `keelfs locks` lists the holders and waiters of all locks: file locks, and
 * the queues of `keelfs lock`, elections and etcd's clients. */

#include <inttypes.h>

#include "admin/status/lock_claims.h"
#include "cmd/common/holder_log.h"
#include "cmd/common/listing.h"
#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/past_events.h"
#include "cmd/ctl/rpc.h"
#include "cmd/discovery/commands.h"
#include "cmd/local/local_machine.h"
#include "cmd/local/short_author.h"
#include "lib/base/text.h"
#include "lib/kv/locks.h"
#include "lib/proto/overview.pb-c.h"

static struct lock_claims claims;

/* Ends the process if the request has failed for another reason. */
static bool is_allowed(const void *response, const char *why)
{
    if (response == NULL && session_error().status != ST_DENIED) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    return response != NULL;
}

/* Returns false if the user may not read those keys. */
static bool add_keys(struct kv_keys keys)
{
    const char *why = "";
    const Etcdserverpb__RangeResponse *r =
        RPC_TRY(&why, range, .key = data_of(keys.key),
                .range_end = data_of(keys.end), .authors = true);
    for (size_t i = 0; r != NULL && i < r->n_kvs; i++) {
        const struct kv_item item = {
            .key = bytes_in(r->kvs[i]->key),
            .value = bytes_in(r->kvs[i]->value),
            .create_revision = r->kvs[i]->create_revision,
            .mod_revision = r->kvs[i]->mod_revision,
            .lease = r->kvs[i]->lease,
            .author = i < r->n_authors ? author_in(r->authors[i]) : BYTES_NONE};
        lock_claims_add(&claims, &item);
    }
    return is_allowed(r, why);
}

/* Returns false if the user may not read the lease's keys. */
static bool add_queued(int64_t lease)
{
    const char *why = "";
    const Etcdserverpb__LeaseTimeToLiveResponse *ttl =
        RPC_TRY(&why, lease_time_to_live, .id = lease, .keys = true);
    for (size_t i = 0; ttl != NULL && i < ttl->n_keys; i++) {
        const struct bytes key = bytes_in(ttl->keys[i]);
        if (lock_claims_is_entry(key, lease)) {
            (void)add_keys((struct kv_keys){.key = key});
        }
    }
    return is_allowed(ttl, why);
}

/* For a server that does not list the claims, such as etcd or a busy member. */
static void read_claims(void)
{
    if (!add_keys(KV_LOCKS)) {
        ctl_note("file locks are left out, because this user may not read "
                 "them; the file .keelfs/locks lists those of a mount");
    }
    const char *why = "";
    const Etcdserverpb__LeaseLeasesResponse *leases =
        RPC_TRY(&why, lease_leases, 0);
    bool is_complete = is_allowed(leases, why);
    for (size_t i = 0; leases != NULL && i < leases->n_leases; i++) {
        is_complete &= add_queued(leases->leases[i]->id);
    }
    if (!is_complete) {
        ctl_note("this user may not read all leases, so locks and elections "
                 "may be missing; run the command as root on a member");
    }
    lock_claims_settle(&claims);
}

/* A member knows the present names of the files, and needs no more rights than
 * to read them. */
static bool ask_member(void)
{
    const char *why = "";
    /* This fails if the cluster does, which is then awaited only once. */
    const void *records = RPC_TRY(&why, range, .key = data_of(KV_LOCKS_PREFIX),
                                  .count_only = true);
    const bool is_confined = !is_allowed(records, why);
    const Keelfspb__ViewResponse *r =
        session_try_bytes("/keelfspb.Page/View", BYTES_NONE,
                          &keelfspb__view_response__descriptor, &why);
    /* A user who may read the records gets a complete list from them. */
    if (r == NULL || (r->partial != 0 && !is_confined)) {
        return false;
    }
    if (r->partial != 0) {
        ctl_note("the cluster has too many file locks to list them all for "
                 "this user; run the command as root on a member");
    }
    if (is_confined) {
        ctl_note("locks on keys that this user may not read are left out");
    }
    claims.count = r->n_claims;
    claims.all = arena_new(&claims.arena, r->n_claims + 1, sizeof *claims.all);
    for (size_t i = 0; i < r->n_claims; i++) {
        const Keelfspb__LockClaim *c = r->claims[i];
        claims.all[i] =
            (struct lock_claim){.name = bytes_in(c->name),
                                .author = bytes_in(c->author_record),
                                .kind = c->kind,
                                .is_held = c->holds != 0,
                                .has_former_name = c->former_name != 0,
                                .lease = c->lease,
                                .pid = c->pid};
    }
    return true;
}

/* The cluster does not know that a holder is paused or killed, and may be out
 * of reach meanwhile. So this machine's are named first, on standard error. */
static void warn_of_local_holders(void)
{
    char path[PATH_MAX];
    struct machine m;
    scoped_buf holders = {0};
    machine_open(&m);
    holder_log_read(settings_data_dir(&m, path), &holders);
    if (machine_mount_state(&m, path)[0] != '\0') {
        holder_log_read(path, &holders);
    }
    const struct logged_holder *all = (const void *)holders.data;
    for (size_t i = 0; i < holders.size / sizeof *all; i++) {
        ctl_warn("process %" PRIu32 " on this machine %s %" PRId64
                 " s ago, because its lock on %s %s",
                 all[i].process, all[i].is_ended ? "was ended" : "was paused",
                 all[i].age_s, all[i].path,
                 all[i].is_ended ? "was lost" : "cannot be renewed");
    }
}

static void show(const struct lock_claim *c, struct listing *table)
{
    scoped_buf name = {0}, machine = {0}, lease = {0}, holder = {0};
    const char *state = c->is_held ? "holds" : "waits";
    kv_author_value_text(&name, c->name);
    short_author_put_machine(&machine, c->author);
    buf_printf(&lease, "%" PRIx64, c->lease);
    result_open_object(NULL);
    result_text("name", buf_text(&name));
    if (c->has_former_name) {
        result_bool("former_name", true);
        buf_puts(&name, " (former name)");
    }
    result_text("kind", c->kind);
    result_text("state", state);
    result_text("machine", buf_text(&machine));
    result_text("lease", buf_text(&lease));
    if (c->pid != 0) {
        result_number("pid", c->pid);
        buf_printf(&holder, "process %" PRIu32, c->pid);
    } else {
        buf_printf(&holder, "lease %s", buf_text(&lease));
    }
    result_close();
    listing_add(table, "%s", buf_text(&name));
    listing_add(table, "%s", c->kind);
    listing_add(table, "%s", state);
    listing_add(table, "%s", buf_text(&machine));
    listing_add(table, "%s", buf_text(&holder));
}

int ctl_locks(const struct args *a)
{
    struct listing table = {
        .headings = {"NAME", "KIND", "STATE", "MACHINE", "OWNER"}};
    ctl_expect_arguments(a, 0, "locks takes no arguments");
    if (!args_typed(a, "endpoints")) {
        warn_of_local_holders();
    }
    session_begin(a);
    if (!ask_member()) {
        read_claims();
    }
    result_open_array("locks");
    for (size_t i = 0; i < claims.count; i++) {
        show(&claims.all[i], &table);
    }
    result_close();
    if (claims.count == 0) {
        ctl_note("no locks were found");
    } else if (!result_is_wanted()) {
        listing_print(&table);
    }
    return 0;
}
