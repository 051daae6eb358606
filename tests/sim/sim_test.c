/* A bounded part of the simulation, in the test command; ./dev sim runs more.
 * A seed that ever failed goes into `kept` and runs for ever. */

#include "tests/sim/sim.h"
#include "tests/support/test.h"

static struct sim_options options_of(uint64_t seed, uint32_t members)
{
    return (struct sim_options){.seed = seed,
                                .members = members,
                                .clients = 6,
                                .stories = 3,
                                .faults_ms = 30000, /* as ./dev sim has it */
                                .healed_ms = 10000};
}

static void run_options(const struct sim_options *o, struct sim_report *ret)
{
    sim_run(o, ret);
    if (ret->failure[0] != '\0') {
        char replay[256];
        sim_name_replay(o, replay);
        fail_msg("%s; replay: %s", ret->failure, replay);
    }
}

static void run_with(uint64_t seed, uint32_t members, uint32_t lessees,
                     bool changes, struct sim_report *ret)
{
    struct sim_options o = options_of(seed, members);
    o.lessees = lessees;
    o.changes = changes;
    run_options(&o, ret);
}

static void run(uint64_t seed, uint32_t members, struct sim_report *ret)
{
    run_with(seed, members, 0, false, ret);
}

static void run_leases(uint64_t seed, uint32_t members, struct sim_report *ret)
{
    run_with(seed, members, 6, false, ret);
}

/* Programs on mounts that are handed over all the time notice nothing. */
TEST(sim, mounts_go_on_in_other_processes)
{
    for (uint32_t i = 0; i < 3; i++) {
        struct sim_options o = options_of(41 + i, 1 + 2 * i);
        struct sim_report r;
        o.handovers = true;
        run_options(&o, &r);
        EXPECT(r.faults[SIM_FAULT_HANDED_OVER] > 20);
    }
}

/* With this seed, a flipped bit once led to an older copy of a table. */
TEST(sim, rot_in_the_directory_of_tables_is_seen)
{
    struct sim_options o = options_of(1798546273033, 3);
    struct sim_report r;
    o.lessees = 3;
    o.handovers = o.read_leases = o.edits = true;
    run_options(&o, &r);
}

TEST(sim, edited_files_keep_their_bytes)
{
    struct sim_options o = options_of(17, 3);
    struct sim_report r;
    o.edits = true;
    o.stories = 3;
    run_options(&o, &r);
    EXPECT(r.edits > 0);
}

TEST(sim, promises_hold_while_the_history_budget_compacts)
{
    struct sim_report r;
    run(22, 3, &r);
    EXPECT(r.faults[SIM_FAULT_BUDGET_STEP] > 0);
}

/* A seed that does not repeat is a failure nobody can look at. */
TEST(sim, the_same_seed_gives_the_same_trace)
{
    struct sim_report a, b, c;
    run_with(11, 3, 2, true, &a);
    run_with(11, 3, 2, true, &b);
    run_with(12, 3, 2, true, &c);
    EXPECT(a.trace_hash == b.trace_hash);
    EXPECT(a.trace_hash != c.trace_hash);
    EXPECT(a.faults[SIM_FAULT_CRASH] + c.faults[SIM_FAULT_CRASH] > 0);
    EXPECT(a.faults[SIM_FAULT_DROP] + c.faults[SIM_FAULT_DROP] > 0);
    EXPECT(a.leaders + c.leaders > 2 && a.flushes + c.flushes > 0);
    EXPECT(a.rests + c.rests > 0);
}

/* kept.txt says what each of them found. */
TEST(sim, seeds_that_failed_once_stay_mended)
{
    FILE *f = fopen(KEPT_SEEDS, "r");
    char line[512];
    int runs = 0;
    bool basic_faults = true, varies = false;
    EXPECT(f != NULL);
    while (fgets(line, sizeof line, f) != NULL) {
        unsigned long long seed;
        unsigned members, lessees, stories, changes;
        basic_faults &= strncmp(line, "# All faults", 12) != 0;
        varies |= strncmp(line, "# Varied", 8) == 0;
        if (line[0] != '#') {
            EXPECT_INT(sscanf(line, "%llu %u %u %u %u", &seed, &members,
                              &lessees, &stories, &changes),
                       5);
            struct sim_options o = options_of(seed, members);
            struct sim_report r;
            o.lessees = lessees;
            o.stories = stories;
            o.changes = changes != 0;
            o.witness = members == 2;
            if (varies) {
                sim_vary(&o);
            }
            if (members == 0) {
                o = sim_squall(seed);
            }
            o.basic_faults = basic_faults;
            run_options(&o, &r);
            runs++;
        }
    }
    (void)fclose(f);
    EXPECT(runs > 0);
}

/* Seeds that failed with flags that kept.txt cannot express. */
TEST(sim, an_open_of_a_new_file_may_precede_the_write_that_it_reads)
{
    struct sim_options o = options_of(1798535472165, 1);
    struct sim_report r;
    o.lessees = 3;
    o.read_leases = true;
    run_options(&o, &r);
}

TEST(sim, an_emptied_disk_gets_no_heartbeat_of_an_earlier_connection)
{
    struct sim_options o = options_of(122, 5);
    struct sim_report r;
    o.lessees = 3;
    o.bad_machines = o.edits = true;
    run_options(&o, &r);
}

TEST(sim, a_late_close_notice_keeps_the_value_of_another_writer)
{
    struct sim_options o = options_of(100623538506, 3);
    struct sim_report r;
    o.lessees = 2;
    o.read_leases = o.bad_machines = true;
    run_options(&o, &r);
}

/* ./dev test runs a quarter of the soak's seeds, from the SEED in meson.build.
 */
static uint64_t share_of(uint64_t count)
{
    return test_is_soak() ? count : count / 4;
}

static void some(uint32_t members)
{
    uint64_t acknowledged = 0, stories = 0;
    for (uint64_t i = 0; i < share_of(12); i++) {
        struct sim_report r;
        struct sim_options o = options_of(test_seed() * 100 + i, members);
        sim_vary(&o);
        run_options(&o, &r);
        acknowledged += r.acknowledged;
        stories += r.stories;
    }
    EXPECT(acknowledged > share_of(1000));
    EXPECT(stories > share_of(200));
}

TEST(sim, one_member_keeps_its_promises)
{
    some(1);
}

TEST(sim, three_members_keep_their_promises)
{
    some(3);
}

/* Danger: a change of the members loses what was acknowledged, leaves two
 * leaders or none, or brings back who was removed or has lost its data. */
TEST(sim, members_come_and_go_and_all_promises_hold)
{
    uint64_t faults[SIM_FAULTS] = {0};
    for (uint64_t i = 0; i < share_of(16); i++) {
        struct sim_report r;
        run_with(test_seed() * 100 + i, 1 + 2 * (i % 3), 2, true, &r);
        for (int k = 0; k < SIM_FAULTS; k++) {
            faults[k] += r.faults[k];
        }
    }
    EXPECT(faults[SIM_FAULT_MEMBER_ADDED] + faults[SIM_FAULT_LEARNER_ADDED] >
           share_of(5));
    EXPECT(faults[SIM_FAULT_MEMBER_REMOVED] > share_of(3));
}

/* Danger: a lease ends while its holder renews it, or outlives it for ever. */
TEST(sim, leases_never_end_early_and_all_end)
{
    uint64_t renewals = 0, ended = 0;
    for (uint64_t i = 0; i < share_of(12); i++) {
        struct sim_report r;
        run_leases(test_seed() * 100 + i,
                   i % 4 == 0   ? 5
                   : i % 4 == 1 ? 1
                                : 3,
                   &r);
        renewals += r.renewals;
        ended += r.leases_ended;
    }
    EXPECT(renewals > share_of(100)); /* enough to mean something */
    EXPECT(ended > share_of(20));
}

/* Danger: an emptied member helps to elect one that lags, or a repair loses
 * what its member had acknowledged. */
TEST(sim, emptied_disks_and_damaged_stores_break_no_promise)
{
    uint64_t emptied = 0, repaired = 0;
    for (uint64_t i = 0; i < share_of(12); i++) {
        struct sim_options o = options_of(test_seed() * 100 + i, 3 + i % 2 * 2);
        struct sim_report r;
        o.lessees = 2;
        o.changes = i % 3 == 2;
        o.read_leases = o.bad_machines = true;
        run_options(&o, &r);
        emptied += r.faults[SIM_FAULT_DISK_EMPTIED];
        repaired += r.faults[SIM_FAULT_STORE_REPAIRED];
    }
    EXPECT(emptied > 0);
    EXPECT(repaired > share_of(8));
}

/* Danger: it believes that it is alone, and serves a second cluster. */
TEST(sim, the_emptied_first_member_of_a_cluster_that_grew_stops)
{
    uint64_t stopped = 0;
    for (uint64_t i = 0; i < 3; i++) {
        struct sim_options o = options_of(test_seed() * 100 + i, 1);
        struct sim_report r;
        o.changes = o.bad_machines = true;
        run_options(&o, &r);
        stopped += r.faults[SIM_FAULT_FIRST_CONTRADICTED];
    }
    EXPECT(stopped > 0);
}

/* Danger: an append whose close has failed is lost in an outage of less than a
 * minute, or is doubled in any. */
TEST(sim, closed_files_outlast_a_cut)
{
    static const int64_t cuts_s[] = {5, 10, 30, 55, 70};
    uint64_t late_appends = 0;
    const uint64_t count = sizeof cuts_s / sizeof *cuts_s;
    /* Only about one run in four has an append in flight as the cut begins. */
    for (uint64_t i = 0; i < count || (late_appends == 0 && i < 40); i++) {
        struct sim_options o = options_of(1 + i, 3);
        struct sim_report r;
        o.cut_ms = cuts_s[i % count] * 1000;
        run_options(&o, &r);
        late_appends += r.late_appends;
    }
    EXPECT(late_appends > 0);
}

/* Danger: a mount takes an expired lock again although another has had it, as
 * when a compaction has hidden that. */
TEST(sim, an_expired_lock_is_taken_again_only_if_nobody_had_it)
{
    uint64_t reclaims = 0, replacements = 0;
    for (uint64_t i = 0;
         i < 2 || ((reclaims == 0 || replacements == 0) && i < 10); i++) {
        struct sim_options o = options_of(1 + i, 3);
        struct sim_report r;
        o.cut_ms = 90000;
        o.expiries = true;
        o.stories = 1;
        run_options(&o, &r);
        reclaims += r.reclaims;
        replacements += r.replacements;
    }
    EXPECT(reclaims > 0 && replacements > 0);
}

/* Danger: a stalled leader answers no renewal, and the leases expire. */
TEST(sim, renewed_leases_outlast_a_disk_that_stalls_for_good)
{
    for (uint64_t i = 0; i < share_of(12); i++) {
        struct sim_options o = options_of(test_seed() * 100 + i, 1 + i % 3 * 2);
        struct sim_report r;
        o.lessees = 6;
        o.stories = 0;
        o.read_leases = o.lasting_stall = true;
        run_options(&o, &r);
        EXPECT_INT(r.faults[SIM_FAULT_LASTING_STALL], 1);
        EXPECT(r.renewals > 10);
    }
}

/* Danger: a follower that answers reads itself shows what is over. */
TEST(sim, followers_that_answer_reads_miss_nothing)
{
    uint64_t reads = 0;
    for (uint64_t i = 0; i < share_of(8); i++) {
        struct sim_options o = options_of(test_seed() * 100 + i, 3 + i % 2 * 2);
        struct sim_report r;
        o.read_leases = true;
        o.stories = 0;
        o.changes = i % 4 == 0;
        run_options(&o, &r);
        reads += r.leased_reads;
    }
    EXPECT(reads > share_of(200));
}

/* The same, where it is likeliest. */
TEST(sim, reads_miss_nothing_in_squalls)
{
    uint64_t reads = 0, cached = 0, ranges = 0, own = 0;
    for (uint64_t i = 0; i < share_of(200); i++) {
        const struct sim_options o = sim_squall(test_seed() * 1000 + i);
        struct sim_report r;
        run_options(&o, &r);
        reads += r.leased_reads;
        cached += r.cache_leases;
        ranges += r.range_leases;
        own += r.range_own_writes;
    }
    EXPECT(reads > share_of(20000));
    EXPECT(cached > share_of(20000));
    EXPECT(ranges > share_of(1000));
    EXPECT(own > share_of(50));
}

/* Danger: a chunk is lost or doubled among several in flight, or a message that
 * overtakes entries makes a read stale. */
TEST(sim, distant_members_keep_their_promises)
{
    uint64_t overtakes = 0, paced = 0, pipelined = 0;
    for (uint64_t i = 0; i < share_of(12); i++) {
        struct sim_options o = options_of(test_seed() * 100 + i, 3 + i % 2 * 2);
        struct sim_report r;
        o.lessees = 2;
        o.distant = o.read_leases = o.edits = true;
        run_options(&o, &r);
        overtakes += r.faults[SIM_FAULT_OVERTAKES];
        paced += r.faults[SIM_FAULT_PACED];
        pipelined += r.faults[SIM_FAULT_PIPELINED];
    }
    EXPECT(overtakes > share_of(100));
    EXPECT(paced > share_of(100));
    EXPECT(pipelined > share_of(100));
}

/* Danger: both members commit alone, the one that lacks writes leads, or a
 * restored disk is believed. */
TEST(sim, two_members_and_a_witness_keep_their_promises)
{
    uint64_t faults[SIM_FAULTS] = {};
    for (uint64_t i = 0; i < share_of(64); i++) {
        struct sim_options o = options_of(test_seed() * 100 + i, 2);
        struct sim_report r;
        o.witness = true;
        o.lessees = 2;
        o.changes = i % 3 == 2;
        sim_vary(&o);
        run_options(&o, &r);
        for (int k = 0; k < SIM_FAULTS; k++) {
            faults[k] += r.faults[k];
        }
    }
    static const enum sim_fault wanted[] = {
        SIM_FAULT_LONE_LEADER,      SIM_FAULT_LINK_FLAPS,
        SIM_FAULT_WITNESS_CUT,      SIM_FAULT_WITNESS_CHANGED,
        SIM_FAULT_WITNESS_RESTORED, SIM_FAULT_MEMBER_RESTORED,
        SIM_FAULT_MEMBER_REMOVED,   SIM_FAULT_FINAL_FAILOVER};
    for (size_t i = 0; i < sizeof wanted / sizeof *wanted; i++) {
        EXPECT(faults[wanted[i]] > 0);
    }
}

/* Danger: a lone leader commits while an earlier read lease lasts. */
TEST(sim, reads_miss_nothing_in_squalls_with_a_witness)
{
    uint64_t lone_leaders = 0;
    for (uint64_t i = 0; i < share_of(200); i++) {
        struct sim_options o = sim_squall(test_seed() * 1000 + i);
        struct sim_report r;
        o.members = 2;
        o.witness = true;
        run_options(&o, &r);
        lone_leaders += r.faults[SIM_FAULT_LONE_LEADER];
    }
    EXPECT(lone_leaders > share_of(200));
}

TEST(sim, five_members_keep_their_promises)
{
    some(5);
}
