/* Supports reads of the last known state while there is no quorum (lib/kv/kv.h,
 * "Without a quorum"). This file decides when the cluster counts as
 * unreachable, and makes the last known state survive a crash.
 *
 * Time is counted in ticks, so that a pause of the process is not mistaken for
 * lost contact. A leader ID in Raft's state does not prove contact: a learner
 * never clears it, and a follower may receive messages without being able to
 * send any.
 *
 * The WAL has every applied entry, but normally records the commit index only
 * with the next entry. A member that restarts without a quorum could then not
 * determine whether its last entries were committed. With
 * replica_options.keeps_last_known an entry is therefore applied only after its
 * commit index is synced. */

#include "node/replica/replica_internal.h"

/* The cluster is unreachable after this many election timeouts without contact.
 * An election begins within two timeouts. */
#define SILENCE_MAX 3
/* An isolated leader steps down within this many election timeouts. */
#define STEP_DOWN_MAX 2

/* --- detecting the loss of contact with a quorum --- */

static uint64_t ticks_without_quorum(const struct contact *c)
{
    return c->silent_ticks > c->unconfirmed_ticks ? c->silent_ticks
                                                  : c->unconfirmed_ticks;
}

bool replica_is_unreachable(const struct replica *r)
{
    return (ticks_without_quorum(&r->contact) >=
                (uint64_t)SILENCE_MAX * r->options.election_ticks ||
            (r->contact.is_cut_off && replica_has_last_known(r))) &&
           !replica_is_alone(r);
}

void replica_assume_unreachable(struct replica *r)
{
    r->contact.is_cut_off = !r->contact.had_contact;
}

static bool has_failed(const struct contact *c, uint64_t member)
{
    for (size_t i = 0; i < c->failed_count; i++) {
        if (c->failed[i] == member) {
            return true;
        }
    }
    return false;
}

void replica_connect_failed(struct replica *r, uint64_t member)
{
    struct contact *c = &r->contact;
    if (!has_failed(c, member) && c->failed_count < count_of(c->failed)) {
        c->failed[c->failed_count++] = member;
    }
}

static bool too_many_have_failed(const struct replica *r)
{
    const struct membership_conf *conf = &r->membership->conf;
    size_t left = 0;
    for (size_t i = 0; i < conf->voters_count; i++) {
        left += !has_failed(&r->contact, conf->voters[i]) ||
                replica_is_connected(r, conf->voters[i]);
    }
    return left <= conf->voters_count / 2 && !replica_may_get_witness(r);
}

void replica_note_leader_contact(struct replica *r)
{
    if (r->contact.silent_ticks >= r->options.election_ticks) {
        /* Restart the count of ticks for which a read has waited for
         * confirmation: until now there was no leader that could have confirmed
         * it. */
        r->contact.unconfirmed_ticks = 0;
    }
    r->contact.silent_ticks = 0;
    r->contact.had_contact = true;
    r->contact.is_cut_off = false;
}

void replica_tick_contact(struct replica *r, bool was_leader)
{
    struct contact *c = &r->contact;
    if (!replica_leads(r)) {
        /* A leader that steps down has already been without a quorum for an
         * election timeout. */
        c->silent_ticks += was_leader ? r->options.election_ticks : 1;
    }
    if (r->options.keeps_last_known && r->read_in_flight &&
        !r->read_confirmed) {
        c->unconfirmed_ticks++;
        /* Request the read index again, even if no read is waiting. */
        r->read_shared = true;
    }
    if (!c->had_contact && c->failed_count > 0 && replica_has_last_known(r)) {
        c->is_cut_off |= too_many_have_failed(r);
    }
    if (!replica_is_unreachable(r) && !c->is_cut_off) {
        c->lost_wall_ns = 0;
    } else if (c->lost_wall_ns == 0) {
        c->lost_wall_ns = r->clock.wall_ns -
                          (int64_t)ticks_without_quorum(c) * r->options.tick_ns;
    }
}

void replica_contact_status(const struct replica *r, struct kv_status *to)
{
    const int64_t tick_ms = r->options.tick_ns / 1000000;
    const int64_t election_ms = tick_ms * r->options.election_ticks;
    if (replica_is_unreachable(r)) {
        to->writable = false;
        to->unreachable_since_ns =
            r->contact.lost_wall_ns > 0 ? r->contact.lost_wall_ns : 1;
    }
    if (!to->writable) {
        to->leaderless_ms =
            (int64_t)ticks_without_quorum(&r->contact) * tick_ms;
    }
    to->detection_ms = (STEP_DOWN_MAX + SILENCE_MAX + 1) * election_ms;
    to->has_last_known = replica_has_last_known(r);
}

/* --- keeping the last known state readable without a quorum --- */

bool replica_syncs_commit(const struct replica *r)
{
    /* A single-node cluster needs no synced commit index, because its member
     * commits its whole log when it starts. */
    if (!r->options.keeps_last_known || replica_is_alone(r)) {
        return false;
    }
    struct wal_stats log = {0};
    if (r->options.log_stats != NULL) {
        r->options.log_stats(r->options.host, &log);
    }
    /* On a full disk, the WAL's remaining space is reserved for entries. */
    return !log.is_full;
}

bool replica_may_apply(const struct replica *r, const struct raft_message *m)
{
    if (replica_is_paused(r)) {
        return false;
    }
    return m->entries.count == 0 ||
           m->entries.list[m->entries.count - 1].index <= r->saved_commit ||
           !replica_syncs_commit(r);
}

void replica_begin_recovery(struct replica *r)
{
    r->saved_commit = raft_commit(r->raft);
    r->recovery.commit = r->saved_commit;
    r->recovery.last_index = raft_last_index(r->raft);
    r->recovery.is_mending = replica_has_lost(r);
    r->recovery.in_progress = r->options.keeps_last_known;
}

void replica_check_recovery(struct replica *r)
{
    if (r->recovery.is_mending) {
        r->recovery.mended_commit = raft_commit(r->raft);
        r->recovery.is_mending = replica_has_lost(r);
    }
    if (r->recovery.in_progress) {
        r->recovery.in_progress =
            store_applied_index(r->store) <
            (replica_is_alone(r) ? r->recovery.last_index : r->recovery.commit);
    }
}

bool replica_has_last_known(const struct replica *r)
{
    /* A repaired WAL may be missing entries whose effects clients have seen. */
    return r->options.keeps_last_known && !r->recovery.in_progress &&
           replica_has_state(r) && !r->recovery.is_mending &&
           store_applied_index(r->store) >= r->recovery.mended_commit;
}

static bool reads_state(enum pending_kind kind)
{
    return kind == PENDING_RANGE || kind == PENDING_TXN || kind == PENDING_AUTH;
}

void replica_release_last_known(struct replica *r, struct list *reads)
{
    if (!replica_is_unreachable(r) || !replica_has_last_known(r)) {
        return;
    }
    struct list *const from[] = {&r->pending.reading, &r->pending.queued_reads};
    for (size_t i = 0; i < count_of(from); i++) {
        list_each_safe (link, from[i]) {
            const struct pending *p = container_of(link, struct pending, link);
            if (p->call->last_known && !p->is_write && reads_state(p->kind)) {
                list_remove(link);
                list_push(reads, link);
            }
        }
    }
}

enum status replica_check_last_known(const struct replica *r,
                                     const struct kv_call *call,
                                     enum pending_kind kind, bool is_write)
{
    if (!call->last_known || !replica_is_unreachable(r)) {
        return ST_OK;
    }
    return !is_write && reads_state(kind) && replica_has_last_known(r)
               ? ST_OK
               : ST_NO_LEADER;
}
