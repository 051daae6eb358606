/* Paces the background verification of the store's file (store/hash/scrub.h).
 * The replica learns of what it finds from store_damage(). */

#include <stdlib.h>

#include "lib/base/must.h"
#include "lib/base/time_units.h"
#include "node/admin/upkeep.h"

/* In each second. A pass over 2 GiB then takes 70 minutes. */
#define SLICE_BYTES ((uint64_t)512 << 10)
#define FIRST_NS    (5 * SECOND_NS)  /* after the start */
#define PAUSE_NS    (30 * SECOND_NS) /* between two passes */

struct scrub_op {
    struct upkeep_op op; /* first */
    struct upkeep *upkeep;
    struct lane_job job;
    bool ends_pass;
};

static void run(struct lane_job *job)
{
    struct scrub_op *s = container_of(job, struct scrub_op, job);
    s->ends_pass = store_scrub_run(&s->upkeep->scrub, SLICE_BYTES);
}

static void done(struct lane_job *job)
{
    struct scrub_op *s = container_of(job, struct scrub_op, job);
    struct upkeep *u = s->upkeep;
    u->scrub_ns = loop_now_ns() + (s->ends_pass ? PAUSE_NS : SECOND_NS);
    upkeep_end(u, &s->op, ST_OK);
}

static void begin(struct upkeep *u, struct upkeep_op *op)
{
    struct scrub_op *s = container_of(op, struct scrub_op, op);
    struct fault fault;
    store_scrub_begin(&u->scrub, u->node->store);
    if (lane_run(&u->slow, &s->job, &fault) != ST_OK) {
        done(&s->job); /* the next slice retries */
    }
}

static void leave(struct upkeep *u, struct upkeep_op *op)
{
    struct scrub_op *s = container_of(op, struct scrub_op, op);
    if (lane_withdraw(&u->slow, &s->job)) {
        done(&s->job);
    }
}

static void free_op(struct upkeep_op *op)
{
    struct scrub_op *s = container_of(op, struct scrub_op, op);
    store_scrub_end(&s->upkeep->scrub);
    free(s);
}

void upkeep_scrub(struct upkeep *u, int64_t now_ns)
{
    static const struct upkeep_op_kind kind = {
        .begin = begin, .leave = leave, .free = free_op};
    if (u->scrub_ns == 0) {
        u->scrub_ns = now_ns + FIRST_NS;
    }
    if (now_ns < u->scrub_ns || u->slow.running != NULL ||
        replica_is_damaged(u->node->replica)) {
        return;
    }
    struct scrub_op *s = xcalloc(1, sizeof *s);
    s->op.kind = &kind;
    s->upkeep = u;
    s->job = (struct lane_job){.run = run, .done = done};
    u->scrub_ns = INT64_MAX;
    list_push(&u->ops, &s->op.link);
}
