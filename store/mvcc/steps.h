/* Large commands, carried out in steps, so that others need not wait for them.
 *
 * One that may look at many keys has a stack of its own: it stops wherever it
 * has done enough (steps_pass()), and goes on there when the loop comes back.
 * Meanwhile the store is what it was before, for everybody: versions of the
 * next revision are in the active memtable and seen by nobody, groups and rows
 * of leases have the state before beside the new one (memtable.h), and the
 * numbers are put aside.  What the command stands on stays as it is: no flush
 * begins, and one that ends is taken in when the command is done. */
#ifndef STORE_MVCC_STEPS_H
#define STORE_MVCC_STEPS_H

#include "store/command.h"
#include "store/internal.h"

/* Reading so much of a value costs about as much as finding a key. */
#define STEP_BYTES 4096u

struct steps {
    struct store *s;
    struct fiber *fiber;
    const struct command *command; /* NULL: none is under way */
    uint64_t term;
    struct state_numbers numbers; /* the command's, while it waits */
    uint32_t keys_left;           /* until then; of several commands together */
    bool runs;                    /* it does, not others */
    bool given_up;
    bool flushed; /* a flush waits to be taken in */

    enum status status;
    struct store_outcome outcome;
    struct fault fault;
};

/* Whether the command could look at more than a few keys. */
bool steps_are_for(const struct command *c);
/* The command stays where it is until it is done, or steps_free(). */
void steps_begin(struct store *s, const struct command *c, uint64_t term);
/* The next step; true: it was the last. */
bool steps_go_on(struct store *s);
/* Ends what is under way; nothing of it counts. */
void steps_free(struct store *s);

enum status steps_wait(struct steps *t) MUST_USE;
/* So much was done, in keys: others have their turn when it was enough.  For
 * who reads, and for who applies in one go, it does nothing.  ST_STOPPED: the
 * command is to end. */
static inline enum status steps_pass(const struct store *s, uint64_t keys)
{
    struct steps *t = s->steps;
    if (t == NULL || !t->runs) {
        return ST_OK;
    }
    if (keys < t->keys_left) {
        t->keys_left -= (uint32_t)keys;
        return ST_OK;
    }
    return steps_wait(t);
}

#endif
