/* A follower's receiving of a snapshot in place of the log's beginning.
 * Dissertation section 5.1 and figure 5.3. */

#include "lib/base/must.h"
#include "raft/internal.h"

/* Changes that are on their way to be applied are in the snapshot already. */
static void take_conf(struct raft *r, uint64_t index,
                      const struct raft_conf_sets *sets)
{
    r->conf_index = index;
    raft_members_fini(&r->members);
    raft_switch_conf(r, sets, NULL);
}

/* False: not needed, or not for this member. */
static bool restore(struct raft *r, struct raft_snapshot *s)
{
    must(r->role == RAFT_FOLLOWER);
    if (s->index <= r->log.committed) {
        return false;
    }
    struct raft_conf_sets sets;
    const enum status st = raft_conf_read(&s->conf, &sets);
    must(st == ST_OK); /* raft_validate() has seen it */
    if (!raft_conf_has_member(&sets, r->id)) {
        return false; /* of a group this member is not in */
    }
    if (raft_log_has(&r->log, (struct raft_entry_id){s->term, s->index})) {
        /* All of it is in the log: only its being committed is news. */
        raft_log_commit_to(&r->log, s->index);
        return false;
    }
    raft_log_restore(&r->log, s);
    raft_note_regained(r);
    take_conf(r, s->index, &sets);
    return true;
}

void raft_on_snapshot(struct raft *r, const struct raft_message *m)
{
    must(m->snapshot != NULL);
    const bool restored = restore(r, m->snapshot);
    struct raft_message reply = {
        .type = RAFT_MSG_APPEND_RESPONSE,
        .to = m->from,
        .index = restored ? raft_log_last_index(&r->log) : r->log.committed};
    raft_send_take(r, &reply);
}

void raft_skip_applying(struct raft *r, const struct raft_snapshot *s)
{
    must(r->role == RAFT_FOLLOWER);
    raft_log_applied_to(&r->log, s->index, r->log.applying_size);
    r->log.applying = s->index;
    if (r->conf_index < s->index) {
        struct raft_conf_sets sets;
        const enum status st = raft_conf_read(&s->conf, &sets);
        must(st == ST_OK); /* raft_validate() has seen it */
        take_conf(r, s->index, &sets);
    }
}
