/* What witness.c and restored.c share. */
#ifndef TESTS_SIM_WITNESS_H
#define TESTS_SIM_WITNESS_H

#include "tests/sim/internal.h"

struct sim_witness {
    struct raft_witness state;
    struct raft_witness_record saved; /* what a crash leaves */
    int64_t down_until_ns;
    int64_t cut_until_ns[MEMBERS_MAX];
};

struct witnesses {
    struct sim *sim;
    struct prng prng;            /* its own */
    struct sim_witness list[12]; /* the last one is the newest */
    size_t count;
    int64_t distance_ns; /* one way */
    struct list exchanges;
    struct event trouble, flap, change;
    struct admin_members call;
    struct restorer *restorer; /* NULL: nothing is restored in this run */
};

/* NULL: there is none with that ID. */
struct sim_witness *witness_of(const struct sim *s, uint64_t id);
/* It starts again from what it has saved. */
void witness_crash(struct sim *s, struct sim_witness *w, int64_t lasts_ns);

void restored_begin(struct sim *s);
void restored_fini(struct sim *s);
/* For each request that reaches the witness. */
void restored_note_request(struct sim *s,
                           const struct raft_witness_request *request);

#endif
