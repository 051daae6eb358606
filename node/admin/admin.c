/* lib/kv/admin.h: what came in, and what is answered. */

#include <stdlib.h>

#include "lib/base/must.h"
#include "node/admin/upkeep.h"

/* --- answers --- */

void upkeep_finish(struct upkeep *u, struct kv_call *call, enum status st)
{
    call->state = NULL;
    call->status = st;
    list_init(&call->link);
    list_push(&u->finished, &call->link);
    loop_hook_want(&u->node->hook);
}

static bool answer_all(struct upkeep *u)
{
    struct list now; /* what done() submits waits for the next turn */
    list_init(&now);
    list_splice(&now, &u->finished);
    const bool any = !list_is_empty(&now);
    struct list *link;
    while ((link = list_pop(&now)) != NULL) {
        struct kv_call *call = container_of(link, struct kv_call, link);
        replica_header_of(u->node->replica, &call->header);
        call->done(call);
    }
    return any;
}

/* --- operations --- */

void upkeep_add(struct upkeep *u, struct upkeep_op *op, struct kv_call *call)
{
    call->state = op;
    op->call = call;
    op->wait_index = store_applied_index(u->node->store);
    op->deadline_ns = call->timeout_ms > 0
                          ? loop_now_ns() + call->timeout_ms * INT64_C(1000000)
                          : INT64_MAX;
    list_push(&u->ops, &op->link);
    loop_hook_want(&u->node->hook);
}

static void answer(struct upkeep *u, struct upkeep_op *op, enum status st)
{
    struct kv_call *call = op->call;
    op->call = NULL;
    if (call != NULL) {
        upkeep_finish(u, call, st);
    }
}

bool upkeep_refuses(struct upkeep *u, struct kv_call *call)
{
    size_t count = 0;
    list_each (link, &u->ops) {
        count++;
    }
    if (u->node->broken || count >= UPKEEP_OPS_MAX) {
        upkeep_finish(u, call, u->node->broken ? ST_STOPPED : ST_TOO_MANY);
        return true;
    }
    return false;
}

void upkeep_end(struct upkeep *u, struct upkeep_op *op, enum status st)
{
    answer(u, op, st);
    list_remove(&op->link);
    op->kind->free(op);
}

void upkeep_give_up(struct upkeep *u, struct upkeep_op *op, enum status st)
{
    answer(u, op, st);
    if (op->begun) {
        op->kind->leave(u, op);
    } else {
        upkeep_end(u, op, st);
    }
}

static void begin_ready(struct upkeep *u)
{
    const uint64_t durable = store_durable_index(u->node->store);
    list_each_safe (link, &u->ops) {
        struct upkeep_op *op = container_of(link, struct upkeep_op, link);
        if (!op->begun && op->wait_index <= durable) {
            op->begun = true;
            op->unflushed = false;
            op->kind->begin(u, op);
        }
    }
}

/* Copies of the memtables are large: one for each kind at a time. */
static bool may_begin_unflushed(const struct upkeep *u,
                                const struct upkeep_op *op)
{
    const struct store *store = u->node->store;
    bool may = !op->begun && !u->held && !store_is_applying(store) &&
               op->wait_index <= store_applied_index(store);
    list_each (link, &u->ops) {
        const struct upkeep_op *other =
            container_of(link, struct upkeep_op, link);
        may = may &&
              !(other->kind == op->kind && other->begun && other->unflushed);
    }
    return may;
}

void upkeep_disk_is_full(struct upkeep *u)
{
    list_each_safe (link, &u->ops) {
        struct upkeep_op *op = container_of(link, struct upkeep_op, link);
        if (op->call == NULL) {
            continue;
        }
        if (op->kind->disk_full != NULL) {
            op->kind->disk_full(u, op);
        } else if (may_begin_unflushed(u, op)) {
            op->begun = op->unflushed = true;
            op->kind->begin(u, op);
        }
    }
}

bool upkeep_wants_flush(const struct upkeep *u)
{
    const uint64_t durable = store_durable_index(u->node->store);
    const uint64_t applied = store_applied_index(u->node->store);
    list_each (link, &u->ops) {
        const struct upkeep_op *op = container_of(link, struct upkeep_op, link);
        if (!op->begun && op->wait_index > durable &&
            op->wait_index <= applied) {
            return true;
        }
    }
    return false;
}

bool upkeep_leave_store(struct upkeep *u)
{
    bool any = false;
    u->held = true;
    list_each_safe (link, &u->ops) {
        struct upkeep_op *op = container_of(link, struct upkeep_op, link);
        if (op->begun) {
            op->kind->leave(u, op);
        }
    }
    list_each (link, &u->ops) {
        any |= container_of(link, struct upkeep_op, link)->begun;
    }
    return !any;
}

void upkeep_store_replaced(struct upkeep *u)
{
    u->held = false;
}

/* One whose turn it is still; NULL: all had theirs. */
static struct upkeep_op *next_turn(struct upkeep *u)
{
    list_each (link, &u->ops) {
        struct upkeep_op *op = container_of(link, struct upkeep_op, link);
        if (op->begun && op->kind->turn != NULL && op->turn != u->turn) {
            return op;
        }
    }
    return NULL;
}

/* on_chunk() may cancel and submit: the list changes under us. */
static bool turn_begun(struct upkeep *u)
{
    struct upkeep_op *op;
    bool any = false;
    u->turn++;
    while ((op = next_turn(u)) != NULL) {
        op->turn = u->turn;
        any |= op->kind->turn(u, op);
    }
    return any;
}

bool upkeep_turn(struct upkeep *u)
{
    if (!u->held) {
        begin_ready(u);
    }
    const bool any = turn_begun(u);
    return answer_all(u) || any;
}

void upkeep_stop(struct upkeep *u)
{
    list_each_safe (link, &u->ops) {
        struct upkeep_op *op = container_of(link, struct upkeep_op, link);
        if (op->call != NULL) {
            upkeep_give_up(u, op, ST_STOPPED);
        }
    }
    while (answer_all(u)) {
    }
}

static void cancel(struct admin *a, struct kv_call *call)
{
    struct upkeep *u = upkeep_of(a);
    list_each (link, &u->ops) {
        struct upkeep_op *op = container_of(link, struct upkeep_op, link);
        if (op->call == call) {
            upkeep_give_up(u, op, ST_CANCELED);
            return;
        }
    }
    if (call->state != NULL) {
        kv_cancel(node_kv(u->node), call); /* the replica has it */
    }
}

/* --- the vtable --- */

static void alarm(struct admin *a, struct admin_alarm *call)
{
    replica_alarm(upkeep_node(a)->replica, call);
}

static void budget(struct admin *a, struct admin_budget *call)
{
    replica_budget(upkeep_node(a)->replica, call);
}

static void owners(struct admin *a, struct admin_owners *call)
{
    replica_owners(upkeep_node(a)->replica, call);
}

static void quota(struct admin *a, struct admin_quota *call)
{
    replica_quota(upkeep_node(a)->replica, call);
}

static void status(struct admin *a, struct admin_status *ret)
{
    const struct node *n = upkeep_node(a);
    replica_admin_status(n->replica, ret);
    struct witness_status witness;
    replica_witness_status(n->replica, &witness);
    ret->uses_witness = witness.is_active;
    ret->witness_would_grant = witness.contact == WITNESS_CONTACT_OK &&
                               witness.verdict == RAFT_WITNESS_GRANTED;
    ret->leads_alone = witness.leads_alone;
    ret->has_lost_entries = replica_has_lost(n->replica);
    ret->figures.log_syncs = n->log_syncs;
    ret->figures.store_commits = n->store_commits;
    ret->figures.late_heartbeats = n->late_heartbeats;
    ret->backups = backup_schedule_status(upkeep_of(a)->backups);
    ret->backups.ca = upkeep_of(a)->ca;
    upkeep_defragmented(upkeep_of(a), &ret->figures);
}

static bool link_to(struct admin *a, uint64_t member, struct admin_link *ret)
{
    const struct node *n = upkeep_node(a);
    return n->peers != NULL && peers_link(n->peers, member, ret);
}

static const struct admin_ops ops = {
    .members = upkeep_members,
    .move_leader = upkeep_move_leader,
    .alarm = alarm,
    .budget = budget,
    .owners = owners,
    .quota = quota,
    .hash = upkeep_hash,
    .defragment = upkeep_defragment,
    .snapshot = upkeep_snapshot,
    .snapshot_next = upkeep_snapshot_next,
    .cancel = cancel,
    .status = status,
    .link = link_to,
};

/* --- life --- */

struct upkeep *upkeep_new(struct node *n, const struct node_options *o)
{
    struct upkeep *u = xcalloc(1, sizeof *u);
    u->admin.ops = &ops;
    u->node = n;
    list_init(&u->finished);
    list_init(&u->ops);
    u->defragmentations = times_of(100000000, 14);
    lane_init(&u->slow, n->loop, "keelfs-upkeep");
    lane_init(&u->pieces, n->loop, "keelfs-pieces");
    lane_init(&u->files, n->loop, "keelfs-backup");
    compactor_init(&u->compactor, &o->auto_compaction, loop_now_ns());
    u->check.every_ns = o->compare_ms * INT64_C(1000000);
    u->backups = backup_schedule_new(u, o);
    return u;
}

void upkeep_free(struct upkeep *u)
{
    if (u == NULL) {
        return;
    }
    must(list_is_empty(&u->finished));
    lane_fini(&u->slow);
    lane_fini(&u->pieces);
    lane_fini(&u->files);
    backup_schedule_free(u->backups);
    struct list *link;
    while ((link = list_pop(&u->ops)) != NULL) {
        struct upkeep_op *op = container_of(link, struct upkeep_op, link);
        must(op->call == NULL);
        op->kind->free(op);
    }
    store_scrub_fini(&u->scrub);
    compactor_fini(&u->compactor);
    free(u);
}

void upkeep_tick(struct upkeep *u)
{
    const int64_t now_ns = loop_now_ns();
    list_each_safe (link, &u->ops) {
        struct upkeep_op *op = container_of(link, struct upkeep_op, link);
        if (op->call != NULL && now_ns >= op->deadline_ns) {
            upkeep_give_up(u, op, ST_TIMEOUT);
        } else if (!op->begun && op->call != NULL &&
                   replica_is_halted(u->node->replica)) {
            upkeep_give_up(u, op, ST_CORRUPT); /* no flush will come */
        } else if (op->begun && op->kind->tick != NULL) {
            op->kind->tick(u, op, now_ns);
        }
    }
    upkeep_auto_compact(u, now_ns);
    backup_schedule_tick(u->backups, now_ns);
    check_tick(u, now_ns);
    upkeep_scrub(u, now_ns);
}

void node_note_ca(struct node *n, enum admin_backup_ca state, bool is_changed)
{
    n->upkeep->ca = state;
    backup_schedule_note_ca(n->upkeep->backups, is_changed);
}

struct admin *node_admin(struct node *n)
{
    return &n->upkeep->admin;
}
