/* `keelfs locks` lists the holders and waiters of all locks: file locks, and
 * the queues of `keelfs lock`, elections and etcd's clients. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cmd/common/holder_log.h"
#include "cmd/common/listing.h"
#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/past_events.h"
#include "cmd/ctl/rpc.h"
#include "cmd/discovery/commands.h"
#include "cmd/local/local_machine.h"
#include "cmd/local/short_author.h"
#include "fs/lock/record.h"
#include "lib/base/arena.h"
#include "lib/base/text.h"

/* A process that holds or awaits a lock. */
struct claim {
    struct bytes name, author;
    const char *kind;
    bool is_held;
    bool is_queued; /* only the oldest claim of a queue is held */
    int64_t order, lease;
    uint32_t pid; /* 0: unknown */
};

static struct arena arena;
static struct buf claims;

static void add_claim(struct claim c, const Etcdserverpb__RangeResponse *r,
                      size_t index)
{
    c.name = arena_copy(&arena, c.name);
    c.lease = r->kvs[index]->lease;
    if (index < r->n_authors) {
        c.author = arena_copy(&arena, author_in(r->authors[index]));
    }
    buf_append(&claims, (struct bytes){(const uint8_t *)&c, sizeof c});
}

/* Ends the process if the request has failed for another reason. */
static bool is_allowed(const void *response, const char *why)
{
    if (response == NULL && session_error().status != ST_DENIED) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    return response != NULL;
}

/* Returns NULL if the user may not read those keys. */
static const Etcdserverpb__RangeResponse *read_keys(struct kv_keys keys)
{
    const char *why = "";
    const Etcdserverpb__RangeResponse *r =
        RPC_TRY(&why, range, .key = data_of(keys.key),
                .range_end = data_of(keys.end), .authors = true);
    return is_allowed(r, why) ? r : NULL;
}

static void add_file_locks(void)
{
    const Etcdserverpb__RangeResponse *r = read_keys(KV_LOCKS);
    if (r == NULL) {
        ctl_note("file locks are left out, because this user may not read "
                 "them; the file .keelfs/locks lists those of a mount");
    }
    for (size_t i = 0; r != NULL && i < r->n_kvs; i++) {
        struct fs_lock_record record = {0};
        fs_lock_record_read(bytes_in(r->kvs[i]->value), &record);
        for (size_t k = 0; k < record.held.count + record.waits.count; k++) {
            const bool is_held = k < record.held.count;
            const struct fs_lock *l =
                is_held ? &record.held.locks[k]
                        : &record.waits.locks[k - record.held.count];
            /* A new waiter has no arrival in its first record. */
            const int64_t arrival =
                l->arrival > 0 ? (int64_t)l->arrival : r->kvs[i]->mod_revision;
            add_claim((struct claim){.name = record.name,
                                     .kind = fs_lock_kind_name(l->kind),
                                     .is_held = is_held,
                                     .order = is_held ? 0 : arrival,
                                     .pid = l->pid},
                      r, i);
        }
        fs_lock_table_fini(&record.held);
        fs_lock_table_fini(&record.waits);
    }
}

/* A queue's keys are NAME/LEASE. Returns false if the user may not read the
 * lease's keys. */
static bool add_queued(int64_t lease)
{
    char end[24];
    const size_t size = (size_t)snprintf(end, sizeof end, "/%" PRIx64, lease);
    const char *why = "";
    const Etcdserverpb__LeaseTimeToLiveResponse *ttl =
        RPC_TRY(&why, lease_time_to_live, .id = lease, .keys = true);
    if (!is_allowed(ttl, why)) {
        return false;
    }
    for (size_t i = 0; i < ttl->n_keys; i++) {
        const struct bytes key = bytes_in(ttl->keys[i]);
        const bool is_claim =
            !kv_is_lock(key) && key.size >= size &&
            bytes_equal(bytes_after(key, key.size - size), bytes_of(end));
        const Etcdserverpb__RangeResponse *r =
            is_claim ? read_keys((struct kv_keys){.key = key}) : NULL;
        if (r != NULL && r->n_kvs > 0) {
            add_claim((struct claim){.name = {key.data, key.size - size},
                                     .kind = "lock",
                                     .is_queued = true,
                                     .order = r->kvs[0]->create_revision},
                      r, 0);
        }
    }
    return true;
}

static int compare_locks(const struct claim *a, const struct claim *b)
{
    const int by_name = bytes_compare(a->name, b->name);
    return by_name != 0 ? by_name : a->is_queued - b->is_queued;
}

static int compare_claims(const void *left, const void *right)
{
    const struct claim *a = left, *b = right;
    const int64_t keys[] = {compare_locks(a, b), a->order - b->order,
                            (a->lease > b->lease) - (a->lease < b->lease),
                            (int64_t)a->pid - b->pid, strcmp(a->kind, b->kind)};
    for (size_t i = 0; i < count_of(keys); i++) {
        if (keys[i] != 0) {
            return keys[i] < 0 ? -1 : 1;
        }
    }
    return 0;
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

static void show(const struct claim *c, struct listing *table)
{
    scoped_buf name = {0}, machine = {0}, lease = {0}, holder = {0};
    const char *state = c->is_held ? "holds" : "waits";
    kv_author_value_text(&name, c->name);
    short_author_put_machine(&machine, c->author);
    buf_printf(&lease, "%" PRIx64, c->lease);
    result_open_object(NULL);
    result_text("name", buf_text(&name));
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
    add_file_locks();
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
    struct claim *all = (struct claim *)claims.data;
    const size_t count = claims.size / sizeof *all;
    if (count > 0) {
        qsort(all, count, sizeof *all, compare_claims);
    }
    result_open_array("locks");
    for (size_t i = 0; i < count; i++) {
        all[i].is_held |= all[i].is_queued &&
                          (i == 0 || compare_locks(&all[i - 1], &all[i]) != 0);
        /* A process can lock many ranges of a file. */
        if (i == 0 || compare_claims(&all[i - 1], &all[i]) != 0) {
            show(&all[i], &table);
        }
    }
    result_close();
    if (count == 0) {
        ctl_note("no locks were found");
    } else if (!result_is_wanted()) {
        listing_print(&table);
    }
    return 0;
}
