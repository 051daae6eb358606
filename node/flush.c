/* From a frozen memtable to LMDB, on the store thread. */

#include "lib/base/log.h"
#include "lib/base/must.h"
#include "node/admin/upkeep.h"
#include "store/layout.h"

#define OTHERS_NS (100 * INT64_C(1000000))  /* who asked since may ask again */
#define RETRY_NS  (1000 * INT64_C(1000000)) /* when the disk was full */
/* A flush stops resting when the next memtable is this full, so that it ends
 * before writers have to be slowed down. */
#define HURRY_PPM (STORE_DUE_PPM / 2)

static void run(struct worker_job *job)
{
    struct flush_job *j = container_of(job, struct flush_job, job);
    const int64_t began_ns = loop_now_ns();
    j->status = store_flush_run(j->flush, &j->fault);
    j->took_ns = loop_now_ns() - began_ns;
}

/* A full disk is no reason to stop: the log has everything, and the flush is
 * tried again when somebody may have made room. */
static void finish(struct node *n)
{
    struct flush_job *j = &n->flush;
    if (j->status == ST_NO_SPACE) {
        if (n->flush_retry_ns == 0) {
            log_warn(
                "the store is out of space, writes will be refused soon: %s",
                j->fault.text);
        }
        replica_set_disk_full(n->replica, true);
        upkeep_disk_is_full(n->upkeep);
        node_report_blocked_joins(n);
        n->flush_retry_ns = loop_now_ns() + RETRY_NS;
        j->status = store_flush_grow_map(n->store, &j->fault);
    } else if (j->status == ST_OK) {
        times_note(&n->store_commits, j->took_ns);
        j->status = store_flush_end(n->store, j->flush, &j->fault);
        j->flush = NULL;
        n->flush_retry_ns = 0;
        n->space.due_ns = 0;
        replica_set_disk_full(n->replica, false);
    }
    if (j->status == ST_CORRUPT) {
        store_note_damage(n->store, &j->fault);
    }
    if (j->status != ST_OK && !replica_halts_for(n->replica, j->status)) {
        node_fail(n, j->status, &j->fault);
    }
}

static void done(struct worker_job *job)
{
    struct flush_job *j = container_of(job, struct flush_job, job);
    struct node *n = container_of(j, struct node, flush);
    loop_does(n->loop, LOOP_FLUSH);
    finish(n);
}

/* Whether anybody would gain by a rest. */
static bool serves_others(struct node *n)
{
    struct flush_job *j = &n->flush;
    const int64_t now_ns = loop_now_ns();
    if (replica_served(n->replica) != j->served) {
        j->served = replica_served(n->replica);
        j->served_ns = now_ns;
    }
    return now_ns - j->served_ns < OTHERS_NS;
}

void node_choose_layout(struct node *n)
{
    if (store_binned_size_min(n->store) == 0 && store_is_blank(n->store) &&
        replica_allows_bins(n->replica)) {
        store_begin_bins(n->store);
    }
}

void node_flush(struct node *n, bool all)
{
    struct flush_job *j = &n->flush;
    if (j->flush != NULL) { /* whoever waits for it, or fills the next one */
        store_flush_may_rest(j->flush,
                             serves_others(n) && !all &&
                                 store_fullness_ppm(n->store) < HURRY_PPM &&
                                 !replica_delays_writes(n->replica) &&
                                 !store_sweep_is_behind(n->store));
    }
    if (worker_is_busy(n->store_worker) || replica_is_halted(n->replica)) {
        return;
    }
    if (j->flush == NULL) {
        node_choose_layout(n);
        j->flush = replica_flush_begin(n->replica, all);
    } else if (loop_now_ns() < n->flush_retry_ns) {
        return; /* the heartbeat's turn asks again */
    }
    if (j->flush != NULL) {
        j->job = (struct worker_job){.run = run, .done = done};
        worker_run(n->store_worker, &j->job);
    }
}

void node_flush_finish(struct node *n)
{
    struct flush_job *j = &n->flush;
    /* Joins the threads: what they were doing is done. */
    const bool was_out = worker_is_busy(n->store_worker);
    if (j->flush != NULL) {
        store_flush_may_rest(j->flush, false);
    }
    worker_free(n->wal_worker);
    n->wal_worker = NULL;
    worker_free(n->store_worker);
    n->store_worker = NULL;
    if (n->broken) {
        return; /* the next start replays the log instead */
    }
    if (j->flush != NULL && was_out) {
        finish(n);
    }
    node_update_markers(n);
    /* What is durable is enough; garbage is for the next life. */
    while (!n->broken &&
           (j->flush != NULL ||
            (store_durable_index(n->store) < store_applied_index(n->store) &&
             (j->flush = replica_flush_begin(n->replica, true))))) {
        run(&j->job);
        finish(n);
        if (j->flush != NULL) {
            return; /* still no room: the log keeps it */
        }
    }
    uint64_t index, term;
    if (!n->broken && replica_trim_point(n->replica, &index, &term)) {
        struct fault fault;
        const enum status st = wal_trim(n->wal, index, term, &fault);
        if (st != ST_OK) {
            log_warn("cannot trim the WAL: %s", fault.text);
        }
    }
}
