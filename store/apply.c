/* Applying log entries: the store's only writer. */

#include "store/apply.h"

#include "lib/base/must.h"
#include "store/alarms.h"
#include "store/auth_state.h"
#include "store/guards.h"
#include "store/hash/hash_compacted.h"
#include "store/large/chunks.h"
#include "store/lease.h"
#include "store/mvcc/edit.h"
#include "store/mvcc/file_numbers.h"
#include "store/mvcc/link_cost.h"
#include "store/mvcc/links.h"
#include "store/mvcc/steps.h"
#include "store/owners.h"
#include "store/quota/quota.h"
#include "store/receipts.h"

/* Sets *ret_outcome if the limit on linked files or a quota refuses the
 * transaction. */
static enum status check_sizes(struct store *s, const struct kv_txn_spec *txn,
                               const struct path *path,
                               enum status *ret_outcome, struct fault *reterr)
{
    struct link_cost cost;
    bool fits = true;
    enum status st = link_cost_of(s, txn, &cost, reterr);
    if (st == ST_OK && !link_cost_fits(s, &cost)) {
        *ret_outcome = ST_TOO_LARGE;
    } else if (st == ST_OK) {
        st = quota_admit(s, path, &fits, reterr);
        *ret_outcome = fits ? ST_OK : ST_QUOTA;
    }
    return st;
}

static enum status apply_txn(struct store *s, const struct command *c,
                             struct arena *scratch, struct store_outcome *ret,
                             struct fault *reterr)
{
    ret->status = check_txn(&c->txn);
    if (ret->status != ST_OK || receipts_answer(s, c, ret)) {
        return ST_OK;
    }
    const bool is_guarded = store_format(s) >= STORE_GUARDS_FORMAT;
    const struct kv_txn_spec *txn = &c->txn;
    enum status st = ST_OK;
    if (is_guarded) {
        st = store_guard_txn(s, command_caller(c), scratch, &txn, reterr);
    }
    if (st == ST_INVALID || st == ST_DENIED) {
        ret->status = st;
        return ST_OK;
    }
    struct path path = {0};
    st = st == ST_OK ? txn_decide(s, txn, scratch, &path, reterr) : st;
    if (st == ST_OK) {
        st = edit_resolve(s, scratch, &txn, &path, &ret->status, reterr);
    }
    if (st != ST_OK || ret->status != ST_OK) {
        return st;
    }
    bool broken = false;
    st = txn_validate(s, &path, &broken, reterr);
    if (st == ST_OK && is_guarded) {
        st = guard_exchanges(s, &path, reterr);
        broken = st != ST_OK && st != ST_INVALID;
    }
    if (broken) {
        return st;
    }
    ret->status = st;
    st = st == ST_OK ? check_sizes(s, txn, &path, &ret->status, reterr) : ST_OK;
    if (st != ST_OK || ret->status != ST_OK) {
        return st;
    }
    struct apply a = {.s = s,
                      .arena = &s->outcome_arena,
                      .time_ns = c->stamp.time_ns,
                      .revision = s->state.numbers.revision + 1,
                      .author = c->author,
                      .keeps_times = c->format >= FORMAT_TIMES,
                      .appends = c->format >= FORMAT_APPENDS,
                      .corrects_times = c->format >= TIMELINE_FORMAT,
                      .reterr = reterr};
    st = txn_run(&a, &path, &s->outcome_txn);
    st = st == ST_OK ? links_finish(&a) : st;
    if (st != ST_OK) {
        return st;
    }
    if (a.sub > 0) {
        s->state.numbers.revision = a.revision;
    }
    receipts_add(s, c, &s->outcome_txn);
    ret->txn = a.is_cut ? NULL : &s->outcome_txn;
    return ST_OK;
}

/* Compaction takes effect at once for every reader; what it made garbage goes
 * with the flushes (sweep.c). */
static enum status apply_compact(struct store *s, int64_t revision)
{
    struct state_numbers *n = &s->state.numbers;
    if (revision <= n->compact_revision) {
        return ST_COMPACTED;
    }
    if (revision > n->revision) {
        return ST_FUTURE_REVISION;
    }
    compacted_begin(s, n->compact_revision, revision);
    n->compact_revision = revision;
    return ST_OK;
}

static enum status apply_alarm(struct store *s,
                               const struct store_alarm_change *change,
                               struct admin_alarm_member *ret)
{
    struct fault fault;
    bool any = false;
    const enum status st = alarms_apply(s, change, &any, &fault);
    if (st == ST_OK && any) {
        *ret = change->alarm;
    }
    return st;
}

unsigned store_format(const struct store *s)
{
    return state_command_format(&s->state.records);
}

enum status store_raise_format(struct store *s, uint8_t format,
                               struct fault *reterr)
{
    return format <= store_format(s)
               ? ST_OK
               : store_set_record(s, STATE_FORMAT_RECORD,
                                  (struct bytes){&format, 1}, reterr);
}

enum status apply_command(struct store *s, const struct command *c,
                          uint64_t term, struct store_outcome *ret,
                          struct fault *reterr)
{
    /* Authorization must not depend on whether this member has already loaded
     * the inode numbers. */
    const enum status st =
        guard_scans(s, c) ? file_numbers_load(s, reterr) : ST_OK;
    if (st != ST_OK) {
        return st;
    }
    ret->status = auth_check_command(s, c);
    if (ret->status == ST_CORRUPT || ret->status == ST_IO) {
        return fault_set(reterr, ret->status, "a lease's keys cannot be read");
    }
    if (ret->status != ST_OK) {
        return ST_OK;
    }
    switch (c->type) {
    case COMMAND_TXN:
        return apply_txn(s, c, &s->outcome_arena, ret, reterr);
    case COMMAND_COMPACT:
        ret->status = apply_compact(s, c->compact_revision);
        if (ret->status == ST_COMPACTED && c->format >= STORE_BUDGET_FORMAT) {
            ret->status = budget_apply_overtaken(s, c->compact_revision);
        }
        return ST_OK;
    case COMMAND_BUDGET:
        ret->status = budget_apply(s, &c->budget);
        if (ret->status == ST_OK && c->budget.op == STORE_BUDGET_COMPACT) {
            ret->status = apply_compact(s, c->budget.revision);
        }
        return ST_OK;
    case COMMAND_QUOTA:
        return quota_apply(s, &c->quota, &ret->status, reterr);
    case COMMAND_OWNERS:
        return store_set_record(s, STORE_OWNERS_RECORD,
                                bytes_of(c->owners_by_name ? "1" : ""), reterr);
    case COMMAND_STAGE:
    case COMMAND_UNSTAGE:
        ret->status = staged_apply(s, c);
        return ST_OK;
    case COMMAND_ALARM:
        ret->status = apply_alarm(s, &c->alarm, &ret->alarm);
        return ST_OK;
    case COMMAND_LEASE_GRANT:
        return lease_apply_grant(s, c, ret, reterr);
    case COMMAND_LEASE_REVOKE:
        return lease_apply_revoke(s, c, term, ret, reterr);
    case COMMAND_LEASE_CHECKPOINT:
        return lease_apply_checkpoint(s, c, term, ret, reterr);
    case COMMAND_AUTH:
        return auth_apply(s, c, ret, reterr);
    case COMMAND_CALLER:
        break;
    }
    return ST_CORRUPT; /* the decoder lets nothing else through */
}

static bool needs_steps(const struct store *s, const struct command *c)
{
    return steps_are_for(c) || guard_scans(s, c) ||
           (c->type == COMMAND_TXN &&
            link_cost_written(s, &c->txn) / STEP_BYTES >
                s->options.apply_keys_max);
}

static enum status begin(struct store *s, uint64_t index, uint64_t term,
                         struct bytes command, bool in_steps,
                         struct store_outcome *ret, struct fault *reterr)
{
    arena_clear(&s->outcome_arena);
    *ret = (struct store_outcome){0};
    if (command.size == 0) {
        return ST_OK;
    }
    struct command *c = arena_get(&s->outcome_arena, sizeof *c);
    enum status st = command_decode(command, &s->outcome_arena, c);
    if (st != ST_OK) {
        return fault_set(
            reterr, st,
            "cannot apply Raft log entry %llu: it holds a command that this "
            "version of keelfs does not know; upgrade this member",
            (unsigned long long)index);
    }
    ret->stamp = c->stamp;
    st = store_raise_format(s, c->format, reterr);
    if (st == ST_OK && in_steps && needs_steps(s, c)) {
        st = command_decode(arena_copy(&s->outcome_arena, command),
                            &s->outcome_arena, c); /* may be gone then */
        must(st == ST_OK);
        steps_begin(s, c, term);
        return ST_OK;
    }
    const int64_t before = s->state.numbers.revision;
    st = st == ST_OK ? apply_command(s, c, term, ret, reterr) : st;
    return st == ST_OK && s->state.numbers.revision > before
               ? quota_account(s, reterr)
               : st;
}

static enum status end_steps(struct store *s, struct store_outcome *ret,
                             struct fault *reterr)
{
    struct steps *t = s->steps;
    *ret = t->outcome;
    if (t->status != ST_OK) {
        *reterr = t->fault;
        return t->status;
    }
    if (t->flushed) {
        t->flushed = false;
        return store_flush_end(s, s->flush, reterr);
    }
    return ST_OK;
}

enum status store_apply_step(struct store *s, uint64_t index, uint64_t term,
                             struct bytes command, bool *ret_done,
                             struct store_outcome *ret, struct fault *reterr)
{
    struct state_numbers *n = &s->state.numbers;
    must(index == n->index + 1);
    must(term >= n->term);
    enum status st = ST_OK;
    if (!store_is_applying(s)) {
        st = begin(s, index, term, command, ret_done != NULL, ret, reterr);
    }
    if (st == ST_OK && store_is_applying(s)) {
        must(ret_done != NULL);
        *ret_done = steps_go_on(s);
        if (!*ret_done) {
            return ST_OK;
        }
        st = end_steps(s, ret, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    if (ret_done != NULL) {
        *ret_done = true;
    }
    n->index = index;
    n->term = term;
    s->dirty = true;
    if (ret->header.revision == 0) { /* a repetition has that of its receipt */
        ret->header.revision = n->revision;
    }
    return ST_OK;
}

enum status store_apply(struct store *s, uint64_t index, uint64_t term,
                        struct bytes command, struct store_outcome *ret,
                        struct fault *reterr)
{
    return store_apply_step(s, index, term, command, NULL, ret, reterr);
}

/* What became of a read.  Where values were left out of it nothing counts, no
 * error either: a comparison may have led to it. */
static enum status in_memory(const struct store *s, enum status st)
{
    const struct store_memory *m = s->view.map.reader;
    return m != NULL && m->lacked ? ST_BUSY : st;
}

enum status store_read_txn(struct store *s, const struct kv_txn_spec *txn,
                           struct store_results *r, struct kv_txn_result *ret,
                           struct fault *reterr)
{
    must(store_txn_is_read(txn));
    struct path path = {0};
    bool broken = false;
    enum status st = check_txn(txn);
    if (st == ST_OK) {
        st = txn_decide(s, txn, &r->arena, &path, reterr);
    }
    if (st == ST_OK) {
        st = txn_validate(s, &path, &broken, reterr);
    }
    if (st != ST_OK) {
        return in_memory(s, st);
    }
    const struct store_counts counts = s->counts;
    struct apply a = {.s = s,
                      .arena = &r->arena,
                      .revision = s->state.numbers.revision + 1,
                      .reads_only = true,
                      .reterr = reterr};
    st = txn_run(&a, &path, ret);
    must(a.sub == 0);
    st = in_memory(s, st == ST_OK && a.is_cut ? ST_RESPONSE_LIMIT : st);
    if (st == ST_BUSY) {
        s->counts = counts; /* it is carried out later */
    }
    return st;
}

enum status store_range(struct store *s, const struct kv_range_spec *spec,
                        struct store_results *r, struct kv_range_result *ret,
                        struct fault *reterr)
{
    const struct kv_op op = {.type = KV_OP_RANGE, .range = *spec};
    const struct kv_txn_spec txn = {.success = &op, .success_count = 1};
    enum status st = check_txn(&txn);
    if (st == ST_OK) {
        st = range_check_revision(s, spec);
    }
    if (st != ST_OK) {
        return st;
    }
    st = in_memory(s, range_run(s, spec, s->state.numbers.revision, &r->arena,
                                false, ret, reterr));
    s->counts.ranges += st != ST_BUSY;
    if (st == ST_OK && spec->quota) {
        ret->quota = quota_covering(s, spec->keys.key);
    }
    return st;
}
