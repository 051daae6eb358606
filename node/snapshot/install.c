/* Another member's state takes the place of ours.
 *
 * Order, so that a crash anywhere leaves something a start can go on from:
 *   1  the mark: what is being installed (node/data_dir.h)
 *   2  the new store takes the old one's name (store/snapshot/transfer.h, T3)
 *   3  the log starts again behind it
 *   4  the mark goes
 * A start that finds the mark and the new store does 3 and 4; one that finds
 * the mark and the old store does 4. A repair does only 2, because the log has
 * the snapshot's last entry.
 *
 * The loop does all this itself: it is rare and short, and until it is over
 * there is no state to serve from.  What may take long comes before, while the
 * old state is served from and raft has not heard of the new one (else it could
 * not so much as vote, since what it saves comes after the new state): what
 * watches have to be told is found, some keys of both in each turn
 * (store_compare_step()).  Entries that are applied meanwhile are rare, for
 * whoever is sent a state is sent none; they make it begin again.
 */

#include "lib/base/log.h"
#include "lib/base/must.h"
#include "node/admin/upkeep.h"
#include "raft/wal/wal.h"

/* Keys of each of the two states that one turn looks at: a millisecond, about,
 * when most of them differ. */
#define STEP_ROWS 256

void node_forget_state(struct node *n)
{
    store_compare_free(n->comparison);
    n->comparison = NULL;
    store_close(n->fresh);
    n->fresh = NULL;
}

/* The next step; true when nothing is left to do. */
static bool compare(struct node *n)
{
    struct fault fault;
    enum status st = ST_OK;
    bool done = false;
    if (n->fresh == NULL) {
        st = store_open(receiver_complete(n->receiver), &n->store_options,
                        &n->fresh, &fault);
    }
    if (st == ST_OK && n->comparison == NULL) {
        n->comparison = store_compare_begin(n->store, n->fresh);
    }
    if (st == ST_OK) {
        st = store_compare_step(n->comparison, STEP_ROWS, &done, &fault);
    }
    if (st != ST_OK) {
        node_fail(n, st, &fault);
    }
    return st == ST_OK && done;
}

bool node_compare(struct node *n)
{
    if (n->broken || n->receiver == NULL ||
        receiver_complete(n->receiver) == NULL ||
        receiver_has_told(n->receiver)) {
        return false;
    }
    if (compare(n)) {
        receiver_tell(n->receiver);
    }
    return !n->broken;
}

/* A member that has lost its store set the file aside when it started. */
static void set_aside_if_suspect(struct node *n)
{
    struct fault fault;
    if (store_applied_index(n->store) == 0 ||
        (!replica_is_damaged(n->replica) &&
         !store_has_alarm(n->store, n->member_id, ADMIN_ALARM_CORRUPT))) {
        return;
    }
    if (store_set_aside(n->dir.store, false, &fault) == ST_OK) {
        log_warn("the previous store is kept as '%s/" STORE_ASIDE_NAME
                 "'; check the disk, and then delete that file",
                 n->dir.store);
    } else {
        log_warn("%s", fault.text);
    }
}

static enum status exchange(struct node *n, struct store_import *import,
                            const struct raft_snapshot *at,
                            struct fault *reterr)
{
    enum status st = replica_check_state(n->replica, n->fresh, reterr);
    set_aside_if_suspect(n);
    replica_release_store(n->replica, n->comparison);
    node_forget_state(n);
    if (st != ST_OK) {
        return st;
    }
    store_close(n->store); /* with a flush that was not run, if there is one */
    n->store = NULL;
    n->flush.flush = NULL;
    n->flush_retry_ns = 0;
    st = store_import_install(import, reterr);
    if (st == ST_OK) {
        st = store_open(n->dir.store, &n->store_options, &n->store, reterr);
    }
    if (st == ST_OK && store_applied_index(n->store) != at->index) {
        st = fault_set(reterr, ST_CORRUPT,
                       "the snapshot that this member installed is damaged: it "
                       "is at Raft index %llu instead of %llu",
                       (unsigned long long)store_applied_index(n->store),
                       (unsigned long long)at->index);
    }
    return st;
}

/* The exchange failed half-way: one of the two states is there, whole, and the
 * node needs it to stop in good order. */
static void reopen(struct node *n, const struct fault *why)
{
    struct fault fault;
    if (store_open(n->dir.store, &n->store_options, &n->store, &fault) !=
        ST_OK) {
        log_error("cannot install the snapshot (%s), and cannot reopen the "
                  "previous store (%s)",
                  why->text, fault.text);
        must_fail(__FILE__, __LINE__,
                  "this member is stopping: it cannot reopen its store after a "
                  "failed snapshot installation; check the disk, and restart "
                  "the member");
    }
}

static void free_old(struct worker_job *job)
{
    struct old_state *old = container_of(job, struct old_state, job);
    store_import_free(old->import);
}

static void freed(struct worker_job *job)
{
    (void)job;
}

/* What is large takes its time to go: not the loop's. */
static void give_back(struct node *n, struct store_import *import)
{
    n->old = (struct old_state){.job = {.run = free_old, .done = freed},
                                .import = import};
    worker_run(n->store_worker, &n->old.job);
}

/* The replica has a store afterwards, even if this fails. */
static enum status replace_store(struct node *n, struct store_import *import,
                                 const struct raft_snapshot *at,
                                 struct fault *reterr)
{
    const enum status st = exchange(n, import, at, reterr);
    give_back(n, import);
    if (n->store == NULL) {
        reopen(n, reterr);
    }
    replica_adopt_store(n->replica, n->store);
    return st;
}

static enum status install(struct node *n, struct raft_message *m,
                           struct fault *reterr)
{
    struct store_import *import =
        receiver_take(n->receiver, m->snapshot->index);
    must(import != NULL && n->fresh != NULL); /* raft heard of it after that */
    enum status st =
        data_dir_mark(&n->dir, m->snapshot->index, m->snapshot->term, reterr);
    if (st != ST_OK) {
        store_import_free(import);
        return st;
    }
    st = replace_store(n, import, m->snapshot, reterr);
    if (st == ST_OK) {
        st = wal_restart_at(n->wal, m->snapshot->index, m->snapshot->term,
                            reterr);
    }
    if (st == ST_OK) {
        st = data_dir_unmark(&n->dir, reterr);
    }
    if (st == ST_OK) {
        st = save_append(&n->save, m);
        *reterr = n->save.fault;
    }
    if (st == ST_OK) {
        st = wal_sync(n->wal, reterr);
        n->save.unsynced = false;
    }
    return st == ST_OK ? node_adopt_read_leases(n, reterr) : st;
}

/* Returns true once nothing uses the store any more. */
static bool leave_store(struct node *n)
{
    const bool left = upkeep_leave_store(n->upkeep);
    return !worker_is_busy(n->store_worker) && sender_stop(n->sender) && left;
}

bool node_repair(struct node *n)
{
    const struct raft_snapshot *at = replica_due_repair(n->replica);
    if (at == NULL || n->broken) {
        return false;
    }
    if (!compare(n)) {
        return !n->broken;
    }
    if (!leave_store(n)) {
        return false;
    }
    struct fault fault = {{0}};
    const uint64_t index = at->index;
    struct store_import *import = receiver_take(n->receiver, index);
    must(import != NULL); /* the replica heard of it after it was complete */
    enum status st = replace_store(n, import, at, &fault);
    if (st == ST_OK) {
        st = replica_repaired(n->replica, &fault);
    }
    if (st == ST_OK) {
        st = node_adopt_read_leases(n, &fault);
    }
    upkeep_store_replaced(n->upkeep);
    if (st != ST_OK) {
        node_fail(n, st, &fault);
        return false;
    }
    log_info("the store is repaired: the leader's snapshot at index %llu has "
             "replaced it",
             (unsigned long long)index);
    return true;
}

bool node_install(struct node *n)
{
    if (!compare(n)) {
        return !n->broken; /* it was ready, but the last entries came late */
    }
    if (!leave_store(n)) {
        return false;
    }
    struct raft_message m;
    const bool any = replica_take_save(n->replica, &m);
    must(any && m.snapshot != NULL);
    struct fault fault = {{0}};
    const uint64_t index = m.snapshot->index;
    loop_does(n->loop, LOOP_LOG);
    enum status st = install(n, &m, &fault);
    if (st == ST_OK) {
        st = replica_saved(n->replica, &m, &fault);
        log_info("the Raft snapshot at index %llu is in place: installation is "
                 "complete, and the snapshot has replaced this member's "
                 "previous data",
                 (unsigned long long)index);
    } else {
        raft_message_fini(&m);
    }
    upkeep_store_replaced(n->upkeep);
    if (st != ST_OK) {
        node_fail(n, st, &fault);
        return false;
    }
    return true;
}

enum status node_finish_install(struct node *n, struct fault *reterr)
{
    uint64_t index, term;
    enum status st = data_dir_marked(&n->dir, &index, &term, reterr);
    if (st == ST_NOT_FOUND) {
        return data_dir_unmark(&n->dir, reterr);
    }
    if (st == ST_OK && store_applied_index(n->store) == index &&
        store_applied_term(n->store) == term) {
        log_info("finishing the interrupted installation of the snapshot at "
                 "index %llu",
                 (unsigned long long)index);
        st = wal_restart_at(n->wal, index, term, reterr);
        replica_recover_at(n->replica, index, term);
    }
    return st == ST_OK ? data_dir_unmark(&n->dir, reterr) : st;
}
