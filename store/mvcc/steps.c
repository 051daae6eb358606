#include "store/mvcc/steps.h"

#include <stdlib.h>

#include "lib/base/fiber.h"
#include "lib/base/must.h"
#include "store/apply.h"
#include "store/quota/quota.h"
#include "store/watch/prepared_events.h"

static bool any_is_large(const struct kv_op *ops, size_t count)
{
    bool any = false;
    for (size_t i = 0; i < count && !any; i++) {
        switch (ops[i].type) {
        case KV_OP_RANGE:
            any = !keys_single(&ops[i].range.keys);
            break;
        case KV_OP_PUT:
            break;
        case KV_OP_DELETE_RANGE:
            any = !keys_single(&ops[i].delete_range.keys);
            break;
        case KV_OP_TXN:
            any = store_txn_is_large(ops[i].txn);
            break;
        case KV_OP_MOVE:
            any = ops[i].move.prefix;
            break;
        }
    }
    return any;
}

bool store_txn_is_large(const struct kv_txn_spec *txn)
{
    for (size_t i = 0; i < txn->compares_count; i++) {
        if (!keys_single(&txn->compares[i].keys)) {
            return true;
        }
    }
    return any_is_large(txn->success, txn->success_count) ||
           any_is_large(txn->failure, txn->failure_count);
}

bool steps_are_for(const struct command *c)
{
    return c->type == COMMAND_LEASE_REVOKE || c->type == COMMAND_QUOTA ||
           (c->type == COMMAND_TXN && store_txn_is_large(&c->txn));
}

static void run(void *arg)
{
    struct steps *t = arg;
    for (;;) {
        const int64_t before = t->s->state.numbers.revision;
        t->status =
            apply_command(t->s, t->command, t->term, &t->outcome, &t->fault);
        if (t->status == ST_OK && t->s->state.numbers.revision > before) {
            ready_make(t->s);
            t->status = quota_account(t->s, &t->fault);
        }
        t->command = NULL;
        fiber_wait();
    }
}

void steps_begin(struct store *s, const struct command *c, uint64_t term)
{
    if (s->steps == NULL) {
        s->steps = xcalloc(1, sizeof *s->steps);
        s->steps->s = s;
        s->steps->fiber = fiber_new(run, s->steps);
        s->steps->keys_left = s->options.apply_keys_max;
    }
    must(s->steps->command == NULL);
    s->steps->command = c;
    s->steps->term = term;
    s->steps->numbers = s->state.numbers;
    s->steps->outcome = (struct store_outcome){.stamp = c->stamp};
}

bool steps_go_on(struct store *s)
{
    struct steps *t = s->steps;
    const struct state_numbers numbers = s->state.numbers;
    must(t->command != NULL && !t->runs);
    s->state.numbers = t->numbers;
    t->runs = true;
    fiber_go(t->fiber);
    t->runs = false;
    if (t->command == NULL) {
        return true;
    }
    t->numbers = s->state.numbers;
    s->state.numbers = numbers;
    return false;
}

enum status steps_wait(struct steps *t)
{
    if (!t->aborted) {
        fiber_wait();
        t->keys_left = t->s->options.apply_keys_max;
    }
    return t->aborted ? ST_STOPPED : ST_OK;
}

void steps_free(struct store *s)
{
    struct steps *t = s->steps;
    if (t == NULL) {
        return;
    }
    /* Resume the aborted command, so that it frees its memory and cursors. */
    if (t->command != NULL) {
        t->aborted = true;
        s->view.map.stalls = NULL; /* the host may be gone */
        must(steps_go_on(s));
    }
    fiber_free(t->fiber);
    free(t);
    s->steps = NULL;
}

bool store_is_applying(const struct store *s)
{
    return s->steps != NULL && s->steps->command != NULL;
}
