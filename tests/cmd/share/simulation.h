/* Three machines that run the real round_run() on files, services and a cluster
 * in memory. Each is a fiber, and yields before every step, so that users,
 * faults and the other machines act between any two of them.
 *
 * A file is a list of *lines*, each with a number that is never reused. So the
 * checks can follow every line that a user has saved. */
#ifndef TESTS_CMD_SHARE_SIMULATION_H
#define TESTS_CMD_SHARE_SIMULATION_H

#include "cmd/share/rules/round.h"
#include "lib/base/arena.h"
#include "lib/base/prng.h"

#define MACHINES       3
#define BYSTANDERS_MAX 10
#define LINES_MAX      1024
#define TEXT_MAX       128
#define FILE_SIZE_MAX  10000 /* in the cluster */
#define NEVER          INT64_MAX

/* A directory precedes its contents. */
enum path {
    AT_ROOT,
    AT_A,
    AT_B,
    AT_SECOND_ROOT, /* a single file */
    AT_D,
    AT_D_X,
    AT_D_Y,
    AT_D_E,
    AT_D_E_Z,
    AT_CONFFILE,
    AT_IGNORED,
    PATHS
};

enum line_kind {
    LINE_GOOD,
    LINE_TYPO,     /* it fails everywhere */
    LINE_LOCAL,    /* it passes only on the machine `suits` */
    LINE_LARGE,    /* a file with it is too large for the cluster */
    LINE_PACKAGED, /* a package has written it */
    LINE_OWN,      /* a daemon has written it */
    LINE_PARTIAL,  /* a program that still has the file open has written it */
    LINE_STRAY     /* it is in a directory that has displaced the root */
};
enum symptom { FAILS_CHECK, FAILS_RELOAD, FAILS_LATER, SYMPTOMS };

/* The sets of machines have a bit for each. */
struct line {
    enum line_kind kind;
    enum symptom symptom;
    size_t suits;
    unsigned owners;  /* a user has saved a file with it there */
    unsigned victims; /* a reload has given it to their daemons, which failed */
    bool may_vanish;  /* a user has removed it */
    bool has_copy;
};

struct text {
    size_t count;
    uint16_t lines[TEXT_MAX];
};

struct node {
    struct entry entry;
    int64_t stamp; /* the ctime, or in the cluster the revision */
    bool is_open;
    bool is_immutable;
    bool is_unsynced; /* a power cut empties such a file */
    struct versions earlier;
};

struct tree {
    struct node at[PATHS];
};

struct change {
    enum path path;
    struct entry from, to;
};

struct machine {
    struct share_world world; /* it is lost in a crash */
    struct machine_record others[MACHINES + BYSTANDERS_MAX];
    size_t index;
    struct fiber *fiber;
    int64_t wake_ns, beat_ns;
    struct verdict claimed; /* its last claim */
    int64_t interrupted_ns; /* until when a restart interrupts its service */
    bool is_in_round, has_event;
    bool is_dead; /* every step fails without an effect until it restarts */
    bool is_cut;
    bool has_read_half; /* of another machine's edit, when it last looked */
    enum claim_right right;

    struct tree files;
    /* Names the directory at AT_ROOT. While another one is in its place,
     * `hidden` has the machine's own. */
    uint64_t directory;
    struct tree hidden;
    bool is_displaced;
    struct buf saved; /* the ledger */
    uint64_t serial;
    struct change journal[2 * PATHS];
    size_t journal_count;
    struct change packaged[2 * PATHS]; /* what dpkg's hooks have noted */
    enum package_change packaged_how[2 * PATHS];
    size_t packaged_count;
    bool has_packaged, has_purged;
    unsigned writers[PATHS];       /* since the last scan */
    bool is_edited;                /* since the last scan */
    bool has_held_file;            /* reload_loop.c holds AT_B */
    struct entry unwritten[PATHS]; /* what an open file will have */

    enum service_state service;
    uint64_t run;
    struct tree running; /* what the daemon has read */
    bool is_by_hand;     /* its last start, which no reload has followed */
    bool was_off;        /* so it may have accepted anything */
    bool is_spared;      /* users leave it alone */
};

struct cluster {
    struct tree files;
    uint64_t id;
    bool is_standby;
    bool is_undone; /* `keelfs undo` has written all files, as a mirror would */
    int64_t revision;
    struct verdict verdict, second_lane;
    char mark[VERDICT_NAME_SIZE];
    struct machine_record records[MACHINES]; /* without a name if missing */
};

struct simulation {
    struct prng prng;
    struct arena arena;
    int64_t now_ns;
    struct machine machines[MACHINES];
    struct cluster cluster;
    struct line lines[LINES_MAX]; /* 0 is none */
    size_t lines_count;
    struct text **texts;
    size_t texts_count, texts_capacity;

    bool has_faults, only_appends, is_distant, is_traced;
    bool keeps_own_writes;
    bool displaces_roots;     /* in a storm */
    bool has_obstacles;       /* users write large files, and run chattr */
    bool loses_unsynced_data; /* when a storm switches a machine off */
    bool has_requests;        /* --publish may have spread a daemon's lines */
    bool restarts;            /* the service cannot reload */
    size_t steps_max;         /* of a transaction; 0 for no limit */
    /* One edit has put this line into `whole_count` files. */
    size_t whole_line, whole_count;
    /* After so many more parts, their machine loses power; 0 for never. */
    size_t parts_until_cut;
    size_t bystanders;       /* machines that have only a record */
    size_t most_interrupted; /* services at one time */
    uint64_t actions;        /* counts what an idle share must not do */
    uint64_t loads;
    char failure[200]; /* the first one */
};
extern struct simulation sim;

#define each_machine(m)                                                        \
    for (struct machine * (m) = sim.machines; (m) < sim.machines + MACHINES;   \
         (m)++)
#define each_path(p) for (enum path(p) = AT_ROOT; (p) < PATHS; (p)++)

static inline unsigned machine_bit(const struct machine *m)
{
    return 1U << m->index;
}

static inline size_t pick(size_t bound)
{
    return (size_t)prng_below(&sim.prng, bound);
}

static inline int64_t pick_ms(size_t bound)
{
    return (int64_t)(1 + pick(bound)) * MS_NS;
}

static inline struct machine *pick_machine(void)
{
    return &sim.machines[pick(MACHINES)];
}

static inline enum share_state state_of(const struct machine *m)
{
    return m->world.decision.state;
}

/* --- simulation_files.c. For a machine, NULL stands for the cluster. --- */

struct line_set {
    bool has[LINES_MAX];
};

void trace(const struct machine *m, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void trace_files(const struct machine *m);
void require(bool holds, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

const char *path_key(enum path p);
enum path path_of(const char *key);
/* Returns PATHS for a root. */
enum path path_parent(enum path p);

uint16_t line_new(enum line_kind kind, size_t suits);
bool line_fails(size_t line, const struct machine *m);
/* It is empty unless the entry is a file. */
const struct text *text_of(const struct entry *e);
bool text_has(const struct text *t, size_t line);
struct entry file_of(const struct text *t, uint32_t mode);
struct entry without_own_lines(const struct entry *e);
bool files_merge(void *arg, struct merge_input in, struct entry *ret);

struct tree *tree_of(struct machine *m);
void tree_collect(const struct tree *t, struct line_set *to);
void tree_put(struct machine *m, enum path p, const struct entry *e);
/* Changes the path only if it is as expected. */
enum step_result tree_change(struct machine *m, struct change c);

/* --- simulation_world.c --- */

void machine_init(struct machine *m, size_t index);
void machine_fini(struct machine *m);
void machine_wake(struct machine *m);
/* Wakes every other machine that is connected. */
void cluster_notify(const struct machine *writer);
void machine_kill(struct machine *m);
/* Ends the share's process, and takes an installation back. */
void machine_power_off(struct machine *m);
/* Also loses the data of the files that nobody has synced. */
void machine_cut_power(struct machine *m);
void service_start(struct machine *m);
void simulate(int64_t duration_ns);

/* --- simulation_users.c --- */

/* Puts the line in the place of `old`, or else at the end. */
void user_write(struct machine *m, enum path p, size_t old, uint16_t line);
/* Removes the path, and everything below it. */
void user_remove(struct machine *m, enum path top);
/* The file loses its data in a power cut. That is excused only for a version
 * that is neither a saved base nor published. */
void disk_lose_file(struct machine *m, enum path p);
/* Another directory takes the first root's place, or the root vanishes, as
 * after an unmount. Users leave the machine alone until the root returns. */
void disk_displace_root(struct machine *m);
void disk_return_root(struct machine *m);
/* Removes every line that fails anywhere, or is too large. */
void user_mend(struct machine *m);
void user_edit(struct machine *m);
/* It does nothing during an installation. */
void user_chattr(struct machine *m, enum path p, bool is_immutable);
/* The daemon appends a line to an existing file. */
void daemon_write(struct machine *m, enum path p);
void user_open(struct machine *m);
void user_close(struct machine *m);
void user_request(struct machine *m, enum share_request request);
/* These do nothing during a round, which dpkg's hooks wait for. */
void package_upgrade(struct machine *m, uint16_t line);
void package_purge(struct machine *m);
void package_install(struct machine *m);
/* Excuses the lines that only this side has, before a user destroys it. */
void user_abandon(struct machine *m);

/* --- simulation_storm.c --- */

/* Each includes the earlier ones. */
enum weather { WEATHER_EDITS, WEATHER_OPERATIONS, WEATHER_RESTORES };

/* Ends with settle(). */
void storm(enum weather weather);
void machine_connect(struct machine *m, bool is_connected);
/* The machine dies, and is removed from the cluster. */
void machine_remove(struct machine *m);
/* A new one with the same files takes its place, and joins. */
void machine_replace(struct machine *m);
void restore_cluster(const struct cluster *old);

/* --- simulation_checks.c --- */

/* Runs until nothing happens, and checks that no line is lost, and that every
 * difference has a warning. */
void settle(void);
/* Also requires that no machine warns. */
void settle_in_agreement(void);
/* Corrects the typos. Then --reset and --publish must end every difference. */
void resolve(void);
void require_same(struct machine *m, const struct tree *other,
                  const char *what);
void require_everywhere(enum path p, size_t line, bool is_present);
void require_no_doubles(void);

#endif
