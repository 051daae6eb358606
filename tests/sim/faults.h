/* What goes wrong in a run, and how often it did. A new kind is one row here
 * and one sim_count() (internal.h) where it happens. */
#ifndef TESTS_SIM_FAULTS_H
#define TESTS_SIM_FAULTS_H

#include <stdint.h>
#include <stdio.h>

#define SIM_FAULT_TABLE(ROW)                                                   \
    ROW(CRASH, "crash that loses or tears unsynced writes")                    \
    ROW(LEADER_DIES, "crash within 6 ms of an election")                       \
    ROW(LEADER_UNHEARD,                                                        \
        "crash of a leader whom nobody heard after its election")              \
    ROW(LEADER_COMMITS, "crash of a leader at its first commitment")           \
    ROW(LEADER_RENEWS, "crash of a leader at the answer to a renewal")         \
    ROW(LEADER_JOINT, "crash of a leader in a joint configuration")            \
    ROW(TELLER_DIES,                                                           \
        "crash of one who has just told another that it was removed")          \
    ROW(PAUSE, "pause")                                                        \
    ROW(PARTITION_SIDES, "partition in two")                                   \
    ROW(PARTITION_ALONE, "one member cut off")                                 \
    ROW(PARTITION_ONE_WAY, "one member heard by nobody")                       \
    ROW(PARTITION_BRIDGE, "two sides with one member between them")            \
    ROW(SITE_CUT, "distant site cut off, in one direction first")              \
    ROW(SITE_IDLE, "distant site that returns its read leases")                \
    ROW(DROP, "message lost")                                                  \
    ROW(DUPLICATE, "message doubled")                                          \
    ROW(PROPOSAL_DOUBLED, "of these, a write on its way to the leader")        \
    ROW(LINK_BREAKS,                                                           \
        "connection that ends with a write on its way to the leader")          \
    ROW(REORDER, "message overtaken by later ones")                            \
    ROW(OVERTAKES, "control message that overtakes a backlog of entries")      \
    ROW(PACED, "entries sent while a large write waits for the window")        \
    ROW(PIPELINED, "entries sent while an upload has several chunks out")      \
    ROW(DELAY, "message late by seconds")                                      \
    ROW(CLOCK_WRONG, "start with a wrong clock")                               \
    ROW(CLOCK_DRIFT, "start with a drifting clock")                            \
    ROW(CLOCK_JUMP, "clock jump of up to 10 s")                                \
    ROW(OTHER_TIMING, "first start with a drawn heartbeat interval")           \
    ROW(TIMING_CHANGED, "restart with a newly drawn one")                      \
    ROW(SYNC_FAILS, "sync that fails: the member stops")                       \
    ROW(WRITE_FAILS, "write that fails, likewise")                             \
    ROW(READ_FAILS, "read that fails at a start")                              \
    ROW(DISK_FULL, "full disk, for up to 4 s")                                 \
    ROW(SLOW_DISK, "save that takes up to 1.5 s")                              \
    ROW(LASTING_STALL, "disk of one member that stalls for good")              \
    ROW(NO_SUCCESSOR, "of these, of a leader whose successors then crash")     \
    ROW(DISK_STALL, "disk of one member that stalls for up to 5 s")            \
    ROW(SLOW_FLUSH, "flush of a store that takes up to 3 s")                   \
    ROW(PAGE_MISSING, "read that waits for pages of the store's file")         \
    ROW(WRITES_UNSYNCED, "unsynced write of which a crash leaves nothing")     \
    ROW(SECTORS_TORN, "sector torn by a crash")                                \
    ROW(WRITE_LOST, "write in a log that was lost, though synced")             \
    ROW(WRITE_MISDIRECTED, "write in a log that went elsewhere")               \
    ROW(STORE_ROTS, "bit rot in a copy of a store, which must be seen")        \
    ROW(STORE_DAMAGED, "store that fails a check")                             \
    ROW(STORE_HALTS, "store whose damage halts its member")                    \
    ROW(STORE_REPAIRED, "damaged store replaced, with the log kept")           \
    ROW(DISK_EMPTIED, "start with an empty disk, before the others")           \
    ROW(FIRST_CONTRADICTED, "emptied first member, stopped by the others")     \
    ROW(EMPTIED_REFUSED, "message to or from such a member, refused")          \
    ROW(LOG_DAMAGED, "bit rot in a log")                                       \
    ROW(STATE_SENT, "whole state sent to a member")                            \
    ROW(DIFFERENCE, "of these, without the history that watches needed")       \
    ROW(WATCH_CUT_OFF, "watch that ended because of that, as compacted")       \
    ROW(SLOW_SNAPSHOT,                                                         \
        "snapshot that takes over 1 s, under continuous writes")               \
    ROW(COMPACTION, "compaction")                                              \
    ROW(BUDGET_STEP, "compaction by the history budget")                       \
    ROW(MEMBER_ADDED, "voter added")                                           \
    ROW(LEARNER_ADDED, "learner added")                                        \
    ROW(LEARNER_PROMOTED, "learner promoted")                                  \
    ROW(MEMBER_REMOVED, "member removed")                                      \
    ROW(LEADER_REMOVED, "of these, the leader")                                \
    ROW(JOINT_CHANGE, "several changes at once, by a joint configuration")     \
    ROW(CHANGE_IN_PARTITION, "change of members during a partition")           \
    ROW(DATA_LOST, "all data of a member lost")                                \
    ROW(RETURN_REFUSED, "return without data refused")                         \
    ROW(LEADER_MOVED, "leadership handed over")                                \
    ROW(LEASE_EDGE, "renewal within milliseconds of the end of a lease")       \
    ROW(LOCK_FENCED, "write of a holder whose lock had gone, refused")         \
    ROW(LESSEE_SILENT, "lease left to end by its holder")                      \
    ROW(CACHE_REVOKED, "revocation of cache entries, of up to 400 ms")         \
    ROW(CACHE_ORPHANED, "process that ends while its cache still answers")     \
    ROW(STALE_READ, "read of the last known state, without a quorum")          \
    ROW(LONE_LEADER, "leader elected by the witness")                          \
    ROW(LINK_FLAPS, "short cut of a link that flaps")                          \
    ROW(WITNESS_CUT, "member cut off from the witness")                        \
    ROW(WITNESS_CRASH, "crash of the witness")                                 \
    ROW(WITNESS_CHANGED, "witness replaced or removed")                        \
    ROW(WITNESS_RESTORED, "witness restored from an old copy")                 \
    ROW(WITNESS_RELEARNS, "of these, corrected by a lone leader's probe")      \
    ROW(MEMBER_RESTORED, "member restored from an old copy")                   \
    ROW(FINAL_FAILOVER, "loss of one of two members in the end")               \
    ROW(HANDED_OVER, "mount that goes on in another process")

enum sim_fault {
#define ONE(name, text) SIM_FAULT_##name,
    SIM_FAULT_TABLE(ONE)
#undef ONE
        SIM_FAULTS
};

/* faults.c: a table, one row a kind. */
void sim_faults_print(const uint64_t counts[SIM_FAULTS], FILE *to);

#endif
