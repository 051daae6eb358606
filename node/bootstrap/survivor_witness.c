#include "node/bootstrap/survivor_witness.h"

#include <inttypes.h>

#include "lib/base/comma_list.h"
#include "lib/base/text.h"
#include "node/witness/call.h"
#include "raft/membership/confchange.h"

#define TIMEOUT_MS 5000

void survivor_find_witness(const struct raft_entry *entries, size_t count,
                           struct membership *m)
{
    for (const struct raft_entry *e = entries; e < entries + count; e++) {
        struct raft_conf_change change;
        struct membership_stamp stamp;
        struct membership_change parts[RAFT_CHANGES_MAX];
        size_t parts_count = 0;
        /* The log keeps applied entries too, whose witness may be gone. */
        const bool is_unapplied = e->index > m->changed_index;
        /* Applying an entry that cannot be decoded reports it. */
        const bool changes_members =
            is_unapplied && e->type != RAFT_ENTRY_NORMAL &&
            raft_conf_change_decode(e->type, payload_bytes(e->payload),
                                    &change) == ST_OK &&
            membership_decode(change.context, &stamp, parts, &parts_count) ==
                ST_OK;
        for (size_t i = 0; changes_members && i < parts_count; i++) {
            if (parts[i].op == MEMBERSHIP_SET_WITNESS) {
                membership_apply(m, &parts[i]);
            }
        }
    }
}

static struct witness_target target_of(const struct survivor *s)
{
    const struct membership_witness *w = &s->who.members->witness;
    return (struct witness_target){.address = w->address,
                                   .key = w->key,
                                   .key_file = s->key_file,
                                   .timeout_ms = TIMEOUT_MS};
}

void survivor_describe_loss(const struct survivor *s, int64_t revision,
                            struct buf *to)
{
    if (s->witness == SURVIVOR_WITNESS_SILENT) {
        buf_printf(to,
                   "Any revisions after %" PRId64 " are lost; without the "
                   "witness, their number is unknown",
                   revision);
    } else if (s->record.revision > revision) {
        /* Until the recovery, the WAL may have some that are not applied. */
        buf_printf(to,
                   "The revisions after %" PRId64
                   " %s lost: the witness has heard of revision %" PRId64,
                   revision, s->is_alone ? "are" : "may be",
                   s->record.revision);
    } else {
        buf_printf(to,
                   "Any revisions after %" PRId64 " are lost; the witness has "
                   "heard of none",
                   revision);
    }
}

static enum status judge_response(const struct survivor *s,
                                  const struct survivor_facts *own,
                                  const struct raft_witness_response *response,
                                  struct fault *reterr)
{
    const struct membership *m = s->who.members;
    if (response->verdict == RAFT_WITNESS_STARTING) {
        return fault_set(reterr, ST_BUSY,
                         "the witness has only just started, and cannot tell "
                         "yet whether a member works alone: try again in five "
                         "seconds");
    }
    if (response->leader != 0 && response->leader != s->who.member_id) {
        const struct membership_member *leader =
            membership_find(m, response->leader);
        const char *name = leader != NULL ? leader->name : "another member";
        return fault_set(
            reterr, ST_BUSY,
            "the witness hears %s lead, so a recovery would "
            "create a second writer: repair the link to %s. If it "
            "was switched off just now, try again in half a minute",
            name, name);
    }
    /* A member that runs, and does not use its chance, is waiting for the other
     * one, for example to finish a change of members. */
    const bool would_lead = response->verdict == RAFT_WITNESS_GRANTED &&
                            m->conf.witness != 0 && !own->has_lost_entries &&
                            !s->was_running;
    if (would_lead) {
        return fault_set(reterr, ST_BUSY,
                         "a recovery is not needed, because the witness lets "
                         "this member continue alone: start it, and give the "
                         "other member up with 'keelfs machine remove'");
    }
    /* The caller has found that this machine's server does not lead. */
    return response->leader == s->who.member_id
               ? fault_set(reterr, ST_BUSY,
                           "the witness hears this member lead, so this "
                           "machine may be a copy of it, and a recovery would "
                           "stop the original. If its server has crashed just "
                           "now, try again in half a minute")
               : ST_OK;
}

static enum status check_switched_off(const struct survivor *s,
                                      int64_t revision, const uint64_t *silent,
                                      size_t count, struct fault *reterr)
{
    for (size_t i = 0; i < count; i++) {
        const char *name = membership_find(s->who.members, silent[i])->name;
        const bool has_started = name[0] != '\0';
        if (has_started &&
            !comma_list_has(s->switched_off, name, strlen(name))) {
            scoped_buf loss = {0};
            survivor_describe_loss(s, revision, &loss);
            return fault_set(
                reterr, ST_BUSY,
                "%s may be working alone behind a broken link, and a recovery "
                "would then create a second writer. Start %s if you can. "
                "Otherwise make sure that it is off and stays off, and add "
                "--switched-off %s. %s",
                name, name, name, buf_text(&loss));
        }
    }
    return ST_OK;
}

enum status survivor_ask_witness(const struct node_options *o,
                                 const struct survivor_facts *own,
                                 const uint64_t *silent, size_t silent_count,
                                 struct fault *reterr)
{
    struct survivor *s = o->survivor;
    const struct witness_target target = target_of(s);
    struct raft_witness_response response;
    struct raft_witness_request probe = {
        .question = RAFT_WITNESS_PROBE,
        .member = s->who.member_id,
        .term = own->end.term,
        .last = {.term = own->end.term, .index = own->end.index}};
    enum status st =
        witness_inspect(&target, &probe, &response, &s->witness_fault);
    if (st == ST_OK && response.verdict == RAFT_WITNESS_UNKNOWN_MEMBER) {
        st = fault_set(&s->witness_fault, ST_DENIED,
                       "it does not know this member's key");
    }
    if (st != ST_OK) {
        s->witness = SURVIVOR_WITNESS_SILENT;
        s->record = (struct raft_witness_record){};
        return check_switched_off(s, own->revision, silent, silent_count,
                                  reterr);
    }
    s->witness = SURVIVOR_WITNESS_ASKED;
    s->record = response.record;
    st = judge_response(s, own, &response, reterr);
    return st == ST_OK ? check_switched_off(s, own->revision, silent,
                                            silent_count, reterr)
                       : st;
}

void survivor_retire_witness(const struct node_options *o)
{
    struct survivor *s = o->survivor;
    const struct witness_target target = target_of(s);
    if (s->witness == SURVIVOR_WITNESS_ASKED &&
        witness_retire(&target, &s->witness_fault) == ST_OK) {
        s->witness = SURVIVOR_WITNESS_RETIRED;
    }
}
