#include "node/replica/budget.h"

#include "lib/base/log.h"
#include "lib/base/must.h"
#include "node/replica/replica_internal.h"
#include "store/mvcc/gaps.h"

#define SECOND_NS INT64_C(1000000000)

/* Compaction thresholds, in percent of the quota. Followers have a higher one,
 * so that usually only one member compacts. */
#define LEADER_STEP   70
#define FOLLOWER_STEP 73
/* While usage is above LEADER_STEP, the memtables are flushed once they exceed
 * this percentage of the quota. */
#define UNFLUSHED_MAX 3
#define WARN_FROM     80
#define WARN_RESET    75

/* The most times that all history is compacted to make space for one write.
 * After that the write is refused. Without a limit it could wait forever,
 * because members with a larger quota may keep adding history. */
#define WAIT_ROUNDS_MAX 8

/* A compaction for the disks frees this part of their capacity beyond what one
 * write needs, so that not every write has to wait. */
#define DISK_SLACK_PART 32

#define WARN_EVERY_NS (3600 * SECOND_NS)

/* The name of a record that a leader sets in the store if it finds the cluster
 * empty. The record turns the history budget on provisionally, until the Raft
 * command that turns it on for the cluster is applied. Under release 0.3.0, an
 * absent member could delay that command. Members need not agree on the record,
 * and applying a command never reads it. */
#define NEW_CLUSTER_RECORD "new-cluster"

static uint64_t percent(const struct store_stats *stats, unsigned part)
{
    return stats->quota_bytes / 100 * part;
}

/* --- reading and proposing the history budget's settings --- */

static bool is_new_cluster(const struct replica *r)
{
    return store_record(r->store, NEW_CLUSTER_RECORD).size > 0;
}

static void set_new_cluster(struct replica *r, bool is_new)
{
    struct fault fault;
    if (store_set_record(r->store, NEW_CLUSTER_RECORD,
                         bytes_of(is_new ? "1" : ""), &fault) != ST_OK) {
        log_warn("%s", fault.text);
    }
}

static bool is_on(const struct replica *r)
{
    const enum kv_budget_mode mode = store_budget(r->store).mode;
    return mode == KV_BUDGET_UNSET ? is_new_cluster(r) : mode == KV_BUDGET_ON;
}

static bool has_unset_flags(const struct replica *r)
{
    const struct kv_budget_change *flags = &r->options.budget_flags;
    return !r->budget.flags_set &&
           (flags->mode != KV_BUDGET_UNSET || flags->sets_min_age);
}

void replica_budget_term_began(struct replica *r, uint64_t term)
{
    if (r->options.budget_by_default && store_revision(r->store) == 1 &&
        replica_leads(r) && term == raft_term(r->raft) &&
        store_budget(r->store).mode == KV_BUDGET_UNSET) {
        set_new_cluster(r, true);
        r->budget.due = true;
        r->submitted = true;
    }
}

void replica_budget(struct replica *r, struct admin_budget *call)
{
    const int64_t age_s = call->change.min_age_s;
    const bool is_valid = call->change.mode <= KV_BUDGET_OFF && age_s >= 0 &&
                          age_s <= KV_BUDGET_AGE_MAX_S;
    (void)replica_submit(r, &call->call, PENDING_BUDGET, true,
                         is_valid ? replica_has_leader(r) : ST_INVALID);
}

void replica_encode_budget(struct replica *r, const struct store_stamp *stamp,
                           const struct pending *p)
{
    const struct admin_budget *call =
        container_of(p->call, struct admin_budget, call);
    const struct store_budget_command c =
        call == &r->budget.call
            ? r->budget.command
            : (struct store_budget_command){.change = call->change};
    store_encode_budget(stamp, &c, &r->command);
}

static void own_done(struct kv_call *call)
{
    struct replica *r = container_of(call, struct replica, budget.call.call);
    struct budget *b = &r->budget;
    b->out = false;
    b->due = true;
    r->submitted = true;
    if (call->status != ST_OK) {
        /* ST_COMPACTED is no error here: another member has compacted first. */
        if (call->status != ST_COMPACTED) {
            b->retry_ns = r->clock.now_ns + r->options.tick_ns;
        }
    } else if (b->is_for_disks) {
        log_warn("compacted the history of revisions %lld to %lld, because "
                 "writes did not fit on the members' disks; free or add disk "
                 "space to keep more history",
                 (long long)(b->compacted_before > 1 ? b->compacted_before : 1),
                 (long long)b->command.revision - 1);
    } else if (b->command.op == STORE_BUDGET_COMPACT) {
        log_info("compacted the history before revision %lld to stay within "
                 "--history-budget",
                 (long long)b->command.revision);
    } else if (b->command.op == STORE_BUDGET_SET) {
        b->flags_set = true;
        log_info("applied this member's --history-budget and --history-min-age "
                 "to the whole cluster; these settings are cluster-wide, so "
                 "give every member the same values");
    }
}

static void propose(struct replica *r, const struct store_budget_command *c)
{
    struct budget *b = &r->budget;
    if (b->out || r->clock.now_ns < b->retry_ns ||
        replica_has_leader(r) != ST_OK) {
        return;
    }
    b->out = true;
    b->is_for_disks = false;
    b->compacted_before = store_compact_revision(r->store);
    b->command = *c;
    b->call = (struct admin_budget){.call = {.done = own_done}};
    replica_budget(r, &b->call);
}

static void watch_setting(struct replica *r)
{
    if (is_new_cluster(r) && !store_is_applying(r->store) &&
        store_budget(r->store).mode != KV_BUDGET_UNSET) {
        set_new_cluster(r, false);
    }
    if (has_unset_flags(r)) {
        propose(r, &(struct store_budget_command){.change =
                                                      r->options.budget_flags});
    } else if (is_new_cluster(r)) {
        propose(r, &(struct store_budget_command){.op = STORE_BUDGET_DEFAULT,
                                                  .change.mode = KV_BUDGET_ON});
    }
}

/* --- deciding when and how far to compact --- */

static bool may_compact(const struct replica *r)
{
    return is_on(r) && !r->disk_full && replica_may_serve(r) == ST_OK;
}

static bool is_sweeping(const struct replica *r)
{
    return store_swept_revision(r->store) < store_compact_revision(r->store);
}

static struct store_age min_age(const struct replica *r)
{
    return (struct store_age){.now_ns = r->clock.now_ns,
                              .wall_ns = r->clock.wall_ns,
                              .age_ns =
                                  store_budget(r->store).min_age_s * SECOND_NS};
}

/* Returns the revision to compact to next, at most `limit`, or 0 if there is
 * none. */
static int64_t next_step(const struct replica *r, int64_t limit)
{
    const int64_t compacted = store_compact_revision(r->store);
    const int64_t oldest = compacted > 1 ? compacted : 1;
    const struct store_age age = min_age(r);
    int64_t to = store_later_revision(
        r->store, oldest, (store_revisions_after(r->store, oldest) + 3) / 4);
    to = to < limit ? to : limit;
    if (age.age_ns > 0 && to > oldest) {
        const int64_t aged = store_aged_revision(r->store, &age);
        to = to < aged ? to : aged;
    }
    return to > oldest ? to : 0;
}

/* Proposes one compaction. Returns false if nothing may be compacted. */
static bool step(struct replica *r, int64_t limit)
{
    const struct store_budget_command c = {.op = STORE_BUDGET_COMPACT,
                                           .change.min_age_s =
                                               store_budget(r->store).min_age_s,
                                           .revision = next_step(r, limit)};
    r->budget.stuck = c.revision == 0;
    r->budget.stuck_revision = store_revision(r->store);
    if (c.revision != 0 && !has_unset_flags(r)) {
        propose(r, &c);
    }
    return c.revision != 0;
}

static void settle(struct replica *r)
{
    struct budget *b = &r->budget;
    if (!is_sweeping(r) &&
        b->settled_revision != store_compact_revision(r->store)) {
        b->settled_revision = store_compact_revision(r->store);
        b->settled_ns = r->clock.now_ns;
        b->stuck = false;
    }
}

/* The size of the write that waits for space, or was last refused. */
static uint64_t wanted_room(const struct replica *r)
{
    return list_is_empty(&r->pending.waiting) ? r->space.refused_bytes
                                              : r->budget.wait_room;
}

/* Divides the bytes in use into live data and history. */
static void measure(struct replica *r, const struct store_stats *stats)
{
    struct budget *b = &r->budget;
    struct store_history_bytes history;
    b->live_bytes = b->history_bytes = 0;
    if (!is_on(r) || (stats->used_bytes <= percent(stats, LEADER_STEP) &&
                      replica_fits_disks(r, wanted_room(r)))) {
        return;
    }
    const bool is_known =
        store_history_bytes(r->store, r->space.limit, &history);
    /* The history in a memtable can be measured only after it is flushed, so
     * request a flush. */
    if ((!is_known || stats->memtable_bytes > percent(stats, UNFLUSHED_MAX)) &&
        !r->disk_full && !store_is_flushing(r->store)) {
        r->flush_wanted = true;
    }
    if (!is_known) {
        return;
    }
    if (history.chunks < b->excess_bytes ||
        store_swept_revision(r->store) == store_revision(r->store)) {
        b->excess_bytes = history.chunks;
    }
    b->history_bytes = history.rows + history.chunks - b->excess_bytes;
    b->live_bytes =
        stats->used_bytes - stats->memtable_bytes - b->history_bytes;
}

static bool holds_alarm_up(const struct replica *r,
                           const struct store_stats *stats)
{
    return store_has_alarm(r->store, 0, ADMIN_ALARM_NOSPACE) &&
           stats->charged_bytes > replica_alarm_ends_at(stats);
}

/* Returns true if more history should be compacted. On a leader, that is when
 * usage exceeds LEADER_STEP percent of the quota and history takes more than a
 * third of the space that live data leaves free. A follower's limits are a
 * little higher. Also returns true while usage keeps a NOSPACE alarm from
 * clearing. */
static bool is_step_due(const struct replica *r,
                        const struct store_stats *stats)
{
    const struct budget *b = &r->budget;
    const bool leads = replica_leads(r);
    const uint64_t spare = b->live_bytes < stats->quota_bytes
                               ? stats->quota_bytes - b->live_bytes
                               : 0;
    return holds_alarm_up(r, stats) ||
           (stats->used_bytes >
                percent(stats, leads ? LEADER_STEP : FOLLOWER_STEP) &&
            b->history_bytes > (leads ? spare / 3 : spare / 8 * 3));
}

/* Adds to a part of the file's usage its share of the unused space in bins. */
static uint64_t on_disk(const struct store_stats *stats, uint64_t bytes)
{
    const uint64_t slack = stats->occupied_bytes - stats->used_bytes;
    const uint64_t flushed = stats->used_bytes - stats->memtable_bytes;
    return bytes + slack * (1024 * bytes / (flushed + 1)) / 1024;
}

/* Compacts as many revisions as should let the next writes fit on the quorum's
 * disks. Returns false if no compaction can achieve that. */
static bool step_for_disks(struct replica *r, const struct store_stats *stats,
                           int64_t limit)
{
    struct budget *b = &r->budget;
    const uint64_t capacity = r->space.limit;
    if (!r->space.can_compact) {
        return false;
    }
    if (b->live_bytes == 0 || store_is_flushing(r->store)) {
        return true; /* the history is being measured */
    }
    if (on_disk(stats, b->live_bytes) + wanted_room(r) > capacity) {
        /* A flush shows which of that data has been deleted since. */
        const bool is_stale =
            store_durable_index(r->store) < store_applied_index(r->store);
        r->flush_wanted |= is_stale;
        return is_stale && store_durable_index(r->store) < b->wait_index;
    }
    const uint64_t excess = stats->occupied_bytes + wanted_room(r) - capacity +
                            capacity / DISK_SLACK_PART;
    /* Revisions differ in size, so each further step is twice as long. */
    const uint64_t parts =
        (on_disk(stats, b->history_bytes) + stats->memtable_bytes) / excess >>
        b->disk_steps;
    const int64_t compacted = store_compact_revision(r->store);
    const int64_t oldest = compacted > 1 ? compacted : 1;
    const int64_t to = store_later_revision(
        r->store, oldest,
        1 + store_revisions_after(r->store, oldest) / (int64_t)(parts + 1));
    const bool is_possible = step(r, to < limit ? to : limit);
    b->is_for_disks = b->out;
    b->disk_steps += b->out && parts > 0;
    return is_possible;
}

/* --- delaying writes until a compaction frees space --- */

void replica_no_room(struct replica *r, uint64_t room)
{
    struct budget *b = &r->budget;
    struct store_stats stats;
    store_stats(r->store, &stats);
    /* Do not compact history for a write that could never fit. */
    b->must_wait = may_compact(r) && !b->exhausted &&
                   room < stats.quota_bytes && room < r->space.limit;
    if (!b->must_wait) {
        replica_note_full(r);
        replica_note_refused(r, room);
    } else if (list_is_empty(&r->pending.waiting)) {
        b->wait_room = room;
        b->wait_revision = store_revision(r->store);
        b->wait_index = store_applied_index(r->store);
        b->wait_rounds = 0;
        r->submitted = true;
    }
}

void replica_refuse(struct replica *r, struct pending *p, enum status st)
{
    if (r->budget.must_wait) {
        r->budget.must_wait = false;
        pending_set_waiting(&r->pending, p);
    } else if (!replica_defers_denial(r, p, st)) {
        pending_finish(&r->pending, p, st);
    }
}

/* Whether garbage collection finished so recently that members may not have
 * cleared their NOSPACE alarms yet, which takes a few ticks. */
static bool has_just_settled(const struct replica *r)
{
    return r->clock.now_ns - r->budget.settled_ns < 10 * r->options.tick_ns;
}

static void watch_waiting(struct replica *r, const struct store_stats *stats)
{
    struct budget *b = &r->budget;
    const bool fits = stats->charged_bytes + b->wait_room <= stats->quota_bytes;
    const bool alarm = store_has_alarm(r->store, 0, ADMIN_ALARM_NOSPACE);
    const bool fits_disks = replica_fits_disks(r, b->wait_room);
    if ((!fits || !fits_disks || alarm) && may_compact(r)) {
        if (b->out || is_sweeping(r)) {
            return;
        }
        if (b->wait_revision <= store_compact_revision(r->store) &&
            b->wait_rounds < WAIT_ROUNDS_MAX) {
            b->wait_rounds++;
            b->wait_revision = store_revision(r->store);
        }
        if (!fits || holds_alarm_up(r, stats) ? step(r, b->wait_revision)
            : !fits_disks ? step_for_disks(r, stats, b->wait_revision)
                          : has_just_settled(r)) {
            return;
        }
        b->exhausted = true;
    }
    pending_end_waiting(&r->pending);
}

/* --- quota warnings and status reports --- */

static bool live_data_fills(const struct replica *r,
                            const struct store_stats *stats)
{
    return r->budget.live_bytes >= percent(stats, WARN_FROM);
}

/* Whether to warn that the store is nearly full. History that the budget may
 * compact does not justify a warning. */
static bool is_near_quota(const struct replica *r,
                          const struct store_stats *stats)
{
    return stats->charged_bytes >= percent(stats, WARN_FROM) &&
           (!is_on(r) || live_data_fills(r, stats) ||
            (r->budget.stuck && store_budget(r->store).min_age_s > 0));
}

static enum kv_disk_fit disk_fit(const struct replica *r,
                                 const struct store_stats *stats)
{
    const uint64_t capacity = r->space.disk.capacity;
    const uint64_t slack = stats->occupied_bytes - stats->used_bytes;
    const uint64_t quota = stats->quota_bytes; /* UINT64_MAX: none */
    if (capacity >= (quota > UINT64_MAX - slack ? UINT64_MAX : quota + slack)) {
        return KV_DISK_AMPLE;
    }
    return stats->occupied_bytes < capacity / 100 * WARN_FROM ? KV_DISK_SMALL
                                                              : KV_DISK_SHORT;
}

static bool ends_alarm(const struct replica *r, const struct store_stats *stats)
{
    const struct budget *b = &r->budget;
    const int64_t compacted = store_compact_revision(r->store);
    if (!store_has_alarm(r->store, 0, ADMIN_ALARM_NOSPACE) || !may_compact(r)) {
        return false;
    }
    if (b->out || b->settled_revision != compacted) {
        return true;
    }
    return holds_alarm_up(r, stats)
               ? store_revision(r->store) > compacted &&
                     !(b->stuck &&
                       b->stuck_revision == store_revision(r->store))
               : has_just_settled(r);
}

struct kv_history replica_history(struct replica *r,
                                  const struct store_stats *stats)
{
    struct budget *b = &r->budget;
    const int64_t compacted = store_compact_revision(r->store);
    /* Revision 1 is the empty store; the first write creates revision 2. */
    const int64_t oldest = compacted > 2 ? compacted : 2;
    if (b->oldest_revision != oldest && oldest <= store_revision(r->store)) {
        b->oldest_revision = oldest;
        b->oldest_ns = store_revision_time_ns(r->store, oldest);
    }
    return (struct kv_history){.budget = is_on(r),
                               .near_quota =
                                   is_near_quota(r, stats) ||
                                   disk_fit(r, stats) == KV_DISK_SHORT,
                               .disk = disk_fit(r, stats),
                               .live_data_fills = live_data_fills(r, stats),
                               .ends_alarm = ends_alarm(r, stats),
                               .min_age_s = store_budget(r->store).min_age_s,
                               .since_s = b->oldest_ns / SECOND_NS};
}

static void warn(struct replica *r, const struct store_stats *stats)
{
    struct budget *b = &r->budget;
    if (stats->used_bytes < percent(stats, WARN_RESET) &&
        stats->occupied_bytes < r->space.disk.capacity / 100 * WARN_RESET) {
        b->warned_ns = 0;
    } else if ((is_near_quota(r, stats) ||
                disk_fit(r, stats) == KV_DISK_SHORT) &&
               (b->warned_ns == 0 ||
                r->clock.now_ns - b->warned_ns > WARN_EVERY_NS)) {
        const struct kv_history h = replica_history(r, stats);
        b->warned_ns = r->clock.now_ns;
        log_warn("%s", kv_quota_warning(&h));
    }
}

void replica_watch_budget(struct replica *r)
{
    struct budget *b = &r->budget;
    const bool waits = !list_is_empty(&r->pending.waiting);
    b->exhausted = false;
    if ((!b->due && !waits) || r->stopped) {
        return;
    }
    b->due = false;
    struct store_stats stats;
    store_stats(r->store, &stats);
    const struct store_age age = min_age(r);
    store_note_time(r->store, &age);
    watch_setting(r);
    settle(r);
    measure(r, &stats);
    if (replica_fits_disks(r, wanted_room(r))) {
        b->disk_steps = 0;
    }
    if (waits) {
        watch_waiting(r, &stats);
    } else if (!is_step_due(r, &stats)) {
        if (!replica_fits_disks(r, wanted_room(r)) && !b->out &&
            !is_sweeping(r) && may_compact(r)) {
            (void)step_for_disks(r, &stats, INT64_MAX);
        }
        b->stuck = false;
    } else if (!b->out && !is_sweeping(r) && may_compact(r) &&
               !replica_is_behind(r)) {
        (void)step(r, INT64_MAX);
    }
    warn(r, &stats);
}
