/* keelfs-sim [--seed N] [--seeds COUNT] [--minutes M] [--members N]
 *            [--lessees N] [--stories N] [--changes 0|1] [--handovers]
 *            [--read-leases] [--squalls] [--basic-faults] [--bad-machines]
 *            [--witness] [--trace] [--keep FILE]
 *
 * Runs one seed after another until the count or the time is used up; stops at
 * the first failure, prints the command that replays it, and adds the seed to
 * FILE. */

#include <getopt.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>

#include "tests/sim/sim.h"

static double seconds_now(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Of this process and of those that looked at rotten stores. */
static double cpu_seconds(void)
{
    static const int whose[] = {RUSAGE_SELF, RUSAGE_CHILDREN};
    double sum = 0;
    for (int i = 0; i < 2; i++) {
        struct rusage r;
        (void)getrusage(whose[i], &r);
        sum += (double)(r.ru_utime.tv_sec + r.ru_stime.tv_sec) +
               (double)(r.ru_utime.tv_usec + r.ru_stime.tv_usec) / 1e6;
    }
    return sum;
}

/* It runs for ever from now on. */
static void keep(const char *path, const struct sim_options *o,
                 const struct sim_report *r)
{
    FILE *f = path != NULL ? fopen(path, "a") : NULL;
    if (f != NULL) {
        (void)fprintf(f, "%llu %u %u %u %d %s\n", (unsigned long long)o->seed,
                      o->squalls ? 0 : o->members, o->lessees, o->stories,
                      o->changes, r->failure);
        (void)fclose(f);
        (void)printf("it is kept in %s\n", path);
    }
}

static void report_failure(const struct sim_options *o,
                           const struct sim_report *r)
{
    char replay[256];
    sim_name_replay(o, replay);
    (void)printf("seed %llu with %u members FAILED: %s\nreplay: %s\n",
                 (unsigned long long)o->seed, o->members, r->failure, replay);
}

int main(int argc, char **argv)
{
    static const struct option flags[] = {
        {"seed", required_argument, NULL, 's'},
        {"seeds", required_argument, NULL, 'n'},
        {"minutes", required_argument, NULL, 'm'},
        {"members", required_argument, NULL, 'k'},
        {"lessees", required_argument, NULL, 'l'},
        {"stories", required_argument, NULL, 'o'},
        {"changes", required_argument, NULL, 'c'},
        {"handovers", no_argument, NULL, 'h'},
        {"read-leases", no_argument, NULL, 'r'},
        {"lasting-stall", no_argument, NULL, 'd'},
        {"bad-machines", no_argument, NULL, 'a'},
        {"cut", required_argument, NULL, 'u'},
        {"expiries", no_argument, NULL, 'X'},
        {"edits", no_argument, NULL, 'e'},
        {"distant", no_argument, NULL, 'D'},
        {"witness", no_argument, NULL, 'w'},
        {"exact", no_argument, NULL, 'x'},
        {"squalls", no_argument, NULL, 'q'},
        {"basic-faults", no_argument, NULL, 'b'},
        {"trace", no_argument, NULL, 't'},
        {"keep", required_argument, NULL, 'f'},
        {0}};
    uint64_t seed = (uint64_t)time(NULL) * 1000, seeds = 0;
    double minutes = 1;
    uint32_t members = 0, lessees = 3, stories = 3;
    int changes = -1; /* of the members: every third seed has them */
    bool trace = false, handovers = false, read_leases = false, squalls = false;
    bool basic_faults = false, lasting_stall = false, exact = false;
    bool bad_machines = false, edits = false, distant = false;
    int64_t cut_ms = 0;
    bool expiries = false, witness = false;
    const char *kept = NULL;
    int flag;
    while ((flag = getopt_long(argc, argv, "", flags, NULL)) != -1) {
        switch (flag) {
        case 's':
            seed = strtoull(optarg, NULL, 0);
            seeds = seeds > 0 ? seeds : 1;
            break;
        case 'n':
            seeds = strtoull(optarg, NULL, 0);
            break;
        case 'm':
            minutes = strtod(optarg, NULL);
            break;
        case 'k':
            members = (uint32_t)strtoul(optarg, NULL, 0);
            break;
        case 'l':
            lessees = (uint32_t)strtoul(optarg, NULL, 0);
            break;
        case 'o':
            stories = (uint32_t)strtoul(optarg, NULL, 0);
            break;
        case 'c':
            changes = strcmp(optarg, "0") != 0;
            break;
        case 'h':
            handovers = true;
            break;
        case 'r':
            read_leases = true;
            break;
        case 'd':
            lasting_stall = true;
            break;
        case 'a':
            bad_machines = true;
            break;
        case 'e':
            edits = true;
            break;
        case 'X':
            expiries = true;
            break;
        case 'w':
            witness = true;
            break;
        case 'D':
            distant = true;
            break;
        case 'u':
            cut_ms = 1000 * strtoll(optarg, NULL, 0);
            break;
        case 'x':
            exact = true;
            break;
        case 'q':
            squalls = true;
            break;
        case 'b':
            basic_faults = true;
            break;
        case 't':
            trace = true;
            break;
        case 'f':
            kept = optarg;
            break;
        default:
            return 2;
        }
    }
    if (members > 5 || lessees > 8 || stories > 4) {
        (void)fprintf(stderr, "--members: 1 to 5; --lessees: 0 to 8; "
                              "--stories: 0 to 4\n");
        return 2;
    }
    const double began = seconds_now(), cpu_before = cpu_seconds();
    struct sim_report sum = {0};
    uint64_t runs = 0;
    while (seeds > 0 ? runs < seeds : seconds_now() - began < minutes * 60) {
        struct sim_options o = {
            .seed = seed + runs,
            .members = members > 0 ? members : 1 + 2 * ((seed + runs) % 3),
            .clients = 6,
            .lessees = lessees,
            .stories = stories,
            .changes = changes < 0
                           ? (seed + runs) / 3 % 3 == 0 && (seed + runs) % 3 > 0
                           : changes != 0,
            .handovers = handovers,
            .read_leases = read_leases,
            .lasting_stall = lasting_stall,
            .bad_machines = bad_machines,
            .edits = edits,
            .distant = distant,
            .cut_ms = cut_ms,
            .expiries = expiries,
            .faults_ms = 30000,
            .healed_ms = 10000};
        struct sim_report r;
        /* Without --members, every tenth seed has a witness. */
        o.witness = witness || (members == 0 && o.seed % 10 == 9);
        o.members = o.witness ? 2 : o.members;
        o.changes &= !lasting_stall && cut_ms == 0;
        if (!exact && !basic_faults && cut_ms == 0) {
            sim_vary(&o);
        }
        if (squalls) {
            o = sim_squall(seed + runs);
            o.witness = witness;
            o.members = witness ? 2 : o.members;
        }
        o.basic_faults = basic_faults;
        o.trace = trace ? stdout : NULL;
        sim_run(&o, &r);
        if (r.failure[0] != '\0') {
            report_failure(&o, &r);
            keep(kept, &o, &r);
            return 1;
        }
        runs++;
        sum.acknowledged += r.acknowledged;
        sum.reads += r.reads;
        sum.leased_reads += r.leased_reads;
        sum.range_leases += r.range_leases;
        sum.range_own_writes += r.range_own_writes;
        sum.cache_leases += r.cache_leases;
        sum.leader_cache_leases += r.leader_cache_leases;
        sum.unknown += r.unknown;
        sum.leaders += r.leaders;
        sum.flushes += r.flushes;
        sum.rests += r.rests;
        sum.virtual_ms += r.virtual_ms;
        sum.renewals += r.renewals;
        sum.leases_ended += r.leases_ended;
        sum.locks_held += r.locks_held;
        sum.stories += r.stories;
        sum.fenced_writes += r.fenced_writes;
        sum.trace_hash ^= r.trace_hash;
        for (int i = 0; i < SIM_FAULTS; i++) {
            sum.faults[i] += r.faults[i];
        }
    }
    const double took = seconds_now() - began;
    (void)printf(
        "%llu seeds from %llu, %.1f simulated hours in %.0f s (%.0f "
        "times real time; %.0f for each core)\n"
        "%llu writes acknowledged, %llu unknown, %llu reads (%llu by leases), "
        "%llu leaders, %llu flushes, %llu rests in large entries\n"
        "%llu renewals, %llu leases ended, %llu locks won, %llu writes with "
        "their tokens, %llu stories; trace %016llx\n",
        (unsigned long long)runs, (unsigned long long)seed,
        (double)sum.virtual_ms / 3.6e6, took,
        (double)sum.virtual_ms / 1000 / took,
        (double)sum.virtual_ms / 1000 / (cpu_seconds() - cpu_before),
        (unsigned long long)sum.acknowledged, (unsigned long long)sum.unknown,
        (unsigned long long)sum.reads, (unsigned long long)sum.leased_reads,
        (unsigned long long)sum.leaders, (unsigned long long)sum.flushes,
        (unsigned long long)sum.rests, (unsigned long long)sum.renewals,
        (unsigned long long)sum.leases_ended,
        (unsigned long long)sum.locks_held,
        (unsigned long long)sum.fenced_writes, (unsigned long long)sum.stories,
        (unsigned long long)sum.trace_hash);
    if (sum.range_leases > 0) {
        (void)printf("%llu range leases, %llu writes of their holders\n",
                     (unsigned long long)sum.range_leases,
                     (unsigned long long)sum.range_own_writes);
    }
    if (sum.cache_leases > 0) {
        (void)printf("%llu cache leases, %llu of them at leaders\n",
                     (unsigned long long)sum.cache_leases,
                     (unsigned long long)sum.leader_cache_leases);
    }
    sim_faults_print(sum.faults, stdout);
    return 0;
}
