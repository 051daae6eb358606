/* Detects a stalled disk, and keeps this member from delaying the cluster
 * (README.md).
 *
 * Time is counted in ticks, so that a pause of the process is not mistaken for
 * a stall. */

#include "lib/base/log.h"
#include "node/replica/replica_internal.h"

#define REPORT_NS INT64_C(1000000000)
/* A memtable flush may sync for seconds on a healthy disk. So a flush that
 * delays no write may take this many times as long as a WAL save before the
 * disk is considered stalled. */
#define FLUSH_FACTOR 5

/* Returns the shortest time in which this many ticks can occur. The first tick
 * may have come immediately, so it adds no time. */
static int64_t at_least_ns(const struct replica *r, uint64_t ticks)
{
    return ticks > 0 ? (int64_t)(ticks - 1) * r->options.tick_ns : 0;
}

static int64_t election_ns(const struct replica *r)
{
    return r->options.election_ticks * r->options.tick_ns;
}

/* How long writes have been waiting for the disk. */
static int64_t blocked_ns(const struct replica *r)
{
    const struct stall *s = &r->stall;
    const bool store_blocks =
        s->store_ticks > s->save_ticks && store_is_full(r->store);
    return at_least_ns(r, store_blocks ? s->store_ticks : s->save_ticks);
}

static bool has_lasted(const struct replica *r, int64_t ns)
{
    const int64_t flush_ns = FLUSH_FACTOR * (ns > REPORT_NS ? ns : REPORT_NS);
    return blocked_ns(r) >= ns ||
           at_least_ns(r, r->stall.store_ticks) >= flush_ns;
}

/* The disk counts as slow after a quarter of an election timeout. That is well
 * below the shortest lease TTL, which is one and a half election timeouts. */
bool replica_disk_is_slow(const struct replica *r)
{
    const int64_t ns = blocked_ns(r);
    return (ns > 0 && ns >= election_ns(r) / 4) || replica_is_paused(r);
}

static void report(struct replica *r)
{
    const bool is_stalled = has_lasted(r, REPORT_NS);
    if (is_stalled && !r->stall.is_reported) {
        log_warn("%s", KV_DISK_STALLED_TEXT);
    } else if (!is_stalled && r->stall.is_reported) {
        log_info("this member's disk responds again");
    }
    r->stall.is_reported = is_stalled;
}

void replica_tick_stall(struct replica *r)
{
    struct stall *s = &r->stall;
    /* Saving a snapshot involves more than a write to the WAL, so its duration
     * does not count as a stall. */
    const bool waits = s->is_saving || (replica_has_save(r) &&
                                        !replica_next_save_is_snapshot(r));
    s->save_ticks = waits ? s->save_ticks + 1 : 0;
    report(r);
    /* A stalled member must not campaign: it could not save its vote, and its
     * new term would depose the leader. */
    raft_allow_campaigns(r->raft,
                         (at_least_ns(r, s->save_ticks) < election_ns(r) / 2 ||
                          s->save_ticks < 2) &&
                             replica_may_campaign(r));
    if (replica_leads(r) && has_lasted(r, election_ns(r))) {
        replica_leave_to_others(r);
    }
}

void replica_note_saved(struct replica *r)
{
    r->stall.is_saving = false;
    r->stall.save_ticks = 0;
    raft_allow_campaigns(r->raft, replica_may_campaign(r));
}

void replica_set_store_stuck(struct replica *r, bool is_stuck)
{
    r->stall.store_ticks = is_stuck ? r->stall.store_ticks + 1 : 0;
}
