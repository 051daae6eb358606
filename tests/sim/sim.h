/* A whole cluster in one process, on virtual time, under one seed: the real
 * replicas, log format and stores; a network and disks that misbehave.
 *
 * A run has a safety phase, with faults, and a healed phase, which must make
 * progress.  Everything that happens goes into a trace hash: the same seed
 * gives the same hash.
 */
#ifndef TESTS_SIM_SIM_H
#define TESTS_SIM_SIM_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "tests/sim/faults.h"

struct sim_options {
    uint64_t seed;
    uint32_t members;   /* 1 to 5 */
    uint32_t clients;   /* each has one call under way at a time */
    uint32_t lessees;   /* who hold leases */
    uint32_t stories;   /* of programs, at a time */
    bool changes;       /* members come and go */
    bool handovers;     /* mounts go on as if in other processes */
    bool read_leases;   /* followers answer reads themselves */
    bool squalls;       /* nothing but what is about that (squalls.c) */
    bool basic_faults;  /* no stalls, mixed timing or slow snapshots: for seeds
                           that were kept before there were any */
    bool lasting_stall; /* a disk stalls for good, instead of other faults */
    bool bad_machines;  /* stores are damaged, and disks emptied */
    bool edits;         /* stories edit files, and clients retry writes */
    bool distant;       /* members pace and pipeline writes (distance.c) */
    bool witness;       /* with 2 members: they have a witness (witness.c) */
    int64_t cut_ms; /* if not 0, the only fault: all links are cut so long */
    bool expiries;  /* with cut_ms: instead, stories cut off holders of locks */
    int64_t faults_ms; /* length of the safety phase, virtual */
    int64_t healed_ms; /* and of the phase that must make progress */
    FILE *trace;       /* NULL: none; else one line an event */
};

struct sim_report {
    uint64_t trace_hash;
    uint64_t events;       /* of the simulation */
    uint64_t acknowledged; /* writes */
    uint64_t reads;
    uint64_t leased_reads; /* answered by a follower itself */
    uint64_t cache_leases, leader_cache_leases; /* all; of these */
    uint64_t range_leases;
    uint64_t range_own_writes; /* applied during their holder's lease */
    uint64_t unknown;          /* writes whose outcome nobody was told */
    uint64_t leaders, flushes;
    uint64_t rests;              /* of members in the middle of a large entry */
    uint64_t faults[SIM_FAULTS]; /* how often each kind struck */
    uint64_t renewals, leases_ended;
    uint64_t locks_held, fenced_writes;
    uint64_t stories;                /* told to their end, without trouble */
    uint64_t reclaims, replacements; /* of holders whose locks had expired */
    uint64_t edits;                  /* whose result was read back */
    uint64_t late_appends; /* whose close failed, and that had to arrive */
    int64_t virtual_ms;
    char failure[512]; /* empty: all promises held */
};

/* A short run, all of which the seed decides: hundreds of them take a minute.
 */
struct sim_options sim_squall(uint64_t seed);

/* Lets the seed choose: three of four have read leases, as clusters have by
 * default, one of five has bad machines, one of seven handovers, one of eight
 * edits, one of four distant members, and one of eleven a lasting stall. */
void sim_vary(struct sim_options *o);

/* Runs in a new temporary directory, which it removes. */
void sim_run(const struct sim_options *options, struct sim_report *ret);

/* The command that runs it again, and shows every event. */
void sim_name_replay(const struct sim_options *o, char ret[256]);

#endif
