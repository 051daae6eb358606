/* Virtual machines that are restored from an old copy: a member or the witness.
 *
 * No consensus survives every such restore, so these stay within what the
 * witness's guards promise:
 *
 *   a member     lacks an entry that the witness has saved as committed. It
 *                must never lead. If its partner lacks that entry too, the two
 *                must not elect the partner. Its real disk comes back at its
 *                next start, as in emptied.c, so that the run can end well.
 *   the witness  is reached by the lone leader within its first five seconds.
 *                If that does not happen, it gets its real record back in time.
 */

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "lib/base/must.h"
#include "tests/sim/witness.h"

struct restorer {
    struct event next, repair;

    struct member *copied; /* NULL: there is no copy yet */
    struct disk_sim *disk;
    char directory[320];
    struct raft_witness_position last; /* of the copy's log */

    struct raft_witness_record old_record, real_record;
    bool witness_is_restored;
};

static struct sim_witness *the_witness(const struct sim *s)
{
    return &s->witnesses->list[0];
}

static struct raft_witness_position last_of(const struct member *m)
{
    struct raft_status status;
    raft_status(replica_raft(m->replica), &status);
    return (struct raft_witness_position){status.last_term, status.last_index};
}

static bool is_ordinary(const struct member *m)
{
    return m->up && !m->broken && m->real_disk == NULL &&
           !replica_is_damaged(m->replica) &&
           !replica_snapshot_waits(m->replica) && m->fresh == NULL &&
           m->incoming == NULL;
}

/* --- a member --- */

static void copy_member(struct restorer *r, struct member *m)
{
    struct sim *s = m->sim;
    r->copied = m;
    r->last = last_of(m);
    r->disk = disk_sim_clone(m->disk_sim, prng_next(&s->witnesses->prng));
    disk_sim_unplan_all(r->disk);
    disk_sim_crash(r->disk);
    (void)snprintf(r->directory, sizeof r->directory, "%s-old", m->directory);
    char from[340], to[340];
    (void)snprintf(from, sizeof from, "%s/data.mdb", m->directory);
    (void)snprintf(to, sizeof to, "%s/data.mdb", r->directory);
    must(mkdir(r->directory, 0700) == 0);
    must(files_copy(from, to));
    sim_note(s, "%u is copied", member_number(m));
}

static void restore_member(struct restorer *r, struct member *m)
{
    struct sim *s = m->sim;
    sim_crash(m,
              1500 * MS + (int64_t)prng_below(&s->witnesses->prng, 2500 * MS));
    emptied_exchange_disk(m, r->disk);
    must(rename(r->directory, m->directory) == 0);
    r->copied = NULL;
    r->disk = NULL;
    sim_count(s, SIM_FAULT_MEMBER_RESTORED);
    sim_note(s, "%u is restored from its copy", member_number(m));
    member_start(m);
}

static bool knows_later_entry(const struct member *m,
                              struct raft_witness_position last)
{
    struct witness_status status = {};
    if (m->up) {
        replica_witness_status(m->replica, &status);
    }
    return raft_witness_ends_before(last, status.record.committed);
}

/* A restored member and its partner exchange only requests for votes that the
 * recipient has reason to refuse. With any other message, it would make
 * promises that its real disk does not keep. */
bool restored_admits(const struct member *to, const struct member *from,
                     const struct raft_message *message)
{
    if (to->sim->witnesses == NULL ||
        (to->real_disk == NULL && from->real_disk == NULL)) {
        return true;
    }
    if (message->type == RAFT_MSG_PRE_VOTE_RESPONSE ||
        message->type == RAFT_MSG_VOTE_RESPONSE) {
        return true;
    }
    const struct raft_witness_position last = {message->log_term,
                                               message->index};
    const bool asks =
        message->type == RAFT_MSG_PRE_VOTE || message->type == RAFT_MSG_VOTE;
    return asks && knows_later_entry(to, last);
}

/* --- the witness --- */

static void repair_witness(struct sim *s, struct event *e)
{
    struct restorer *r = container_of(e, struct restorer, repair);
    struct sim_witness *w = the_witness(s);
    if (r->witness_is_restored) {
        sim_note(s, "the witness has its real record again");
        w->saved = w->state.record = r->real_record;
        r->witness_is_restored = false;
    }
}

void restored_note_request(struct sim *s,
                           const struct raft_witness_request *request)
{
    struct restorer *r = s->witnesses->restorer;
    if (r != NULL && r->witness_is_restored &&
        request->question == RAFT_WITNESS_PROBE &&
        request->role == RAFT_WITNESS_LONE_LEADER &&
        request->term >= r->real_record.term) {
        sim_count(s, SIM_FAULT_WITNESS_RELEARNS);
        r->witness_is_restored = false;
    }
}

static void restore_witness(struct sim *s, struct restorer *r)
{
    struct sim_witness *w = the_witness(s);
    r->real_record = w->state.record;
    r->witness_is_restored = true;
    w->saved = r->old_record;
    witness_crash(s, w, 200 * MS);
    sim_count(s, SIM_FAULT_WITNESS_RESTORED);
    sim_note(s, "the witness is restored to term %llu",
             (unsigned long long)r->old_record.term);
    sim_at(s, &r->repair, s->now_ns + RAFT_WITNESS_START_MS * MS,
           repair_witness);
}

/* --- a run --- */

static void act(struct sim *s, struct event *e)
{
    struct restorer *r = container_of(e, struct restorer, next);
    struct prng *prng = &s->witnesses->prng;
    const struct raft_witness_record *saved = &the_witness(s)->saved;
    struct member *m = r->copied != NULL ? r->copied : sim_pick(s, prng);
    if (s->healed) {
        return;
    }
    sim_at(s, e, s->now_ns + 1 + (int64_t)prng_below(prng, 2000 * MS), act);
    if (r->witness_is_restored || s->members[0].real_disk != NULL ||
        s->members[1].real_disk != NULL) {
        return; /* one at a time */
    }
    if (s->options.seed / 2 % 3 == 0) {
        if (saved->term > r->old_record.term && prng_chance(prng, 1, 3)) {
            restore_witness(s, r);
        } else if (prng_chance(prng, 1, 8)) {
            r->old_record = *saved;
        }
    } else if (is_ordinary(m) && r->copied == NULL) {
        copy_member(r, m);
    } else if (is_ordinary(m) &&
               raft_witness_ends_before(r->last, saved->committed)) {
        restore_member(r, m);
    }
}

void restored_begin(struct sim *s)
{
    struct restorer *r = xcalloc(1, sizeof *r);
    s->witnesses->restorer = r;
    sim_at(s, &r->next, 2000 * MS, act);
}

void restored_fini(struct sim *s)
{
    struct restorer *r = s->witnesses->restorer;
    if (r != NULL) {
        heap_remove(&s->events, &r->next.at);
        heap_remove(&s->events, &r->repair.at);
        disk_sim_free(r->disk);
        free(r);
    }
}
