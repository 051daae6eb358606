/* Decides what a machine does next about a share. It is a pure function of the
 * ledger and of what the machine has observed: it uses no file, clock or
 * process. README.md has the rules as a table. */
#ifndef CMD_SHARE_RULES_RULES_H
#define CMD_SHARE_RULES_RULES_H

#include "cmd/share/rules/ledger.h"
#include "lib/base/time_units.h"

#define BEAT_NS (3 * SECOND_NS) /* how often a claim shows that it is alive */
/* For so long, everything waits for a file that is open for writing. */
#define WRITER_NS (15 * SECOND_NS)

enum service_state {
    SERVICE_RUNNING, /* at least one daemon */
    SERVICE_DOWN,    /* it has failed, or a change has ended it */
    SERVICE_OFF,     /* it was stopped on purpose, or is a standby */
    SERVICE_MISSING  /* the machine has no such unit */
};

/* What the other machines learn about one. */
struct machine_record {
    char machine[VERDICT_NAME_SIZE];
    struct versions failed;   /* its edits that have failed */
    struct versions packaged; /* what packages have changed there */
};

enum claim_right {
    CLAIM_ALLOWED,
    CLAIM_DENIED,     /* this machine may not write, but others can */
    CLAIM_UNSUPPORTED /* no machine can, or this one wants no trials */
};

struct merge_input {
    const struct entry *base, *local, *shared;
    bool local_yields; /* see merge.h */
};

/* What the machine has observed, apart from the files. */
struct facts {
    int64_t now_ns;
    int64_t jitter_ns; /* keeps machines from claiming all at once */
    char machine[VERDICT_NAME_SIZE];
    enum service_state service;
    uint64_t run; /* changes with each start by hand; 0 unless it runs */
    bool keeps_own_writes; /* see own_writes.h */
    bool restarts;         /* even a plain load interrupts a running daemon */
    /* The service's unit and drop-ins, if the share has any (unit_files.h). */
    struct buf unit_files;
    /* The ledger's last serial, as it is recorded apart from the ledger. */
    uint64_t serial;

    uint64_t cluster;
    struct verdict verdict;
    struct verdict turn; /* of this machine's lane; it may be the verdict */
    const struct machine_record *others;
    size_t others_count;
    enum claim_right right;
    /* The machine whose edit is incomplete in the cluster (parts.h), or "". */
    char mark[VERDICT_NAME_SIZE];

    /* Merges the three versions of a file by lines, and sets the size and hash
     * in *ret. Returns false if they conflict. */
    bool (*merge)(void *arg, struct merge_input in, struct entry *ret);
    /* The first words of the lines that a joining machine keeps, separated by
     * spaces. It may be NULL. */
    const char *own_lines;
    /* Does merge_copy_lines(), and sets *ret to `into` with the new contents.
     * A missing `from` has no lines. */
    bool (*copy_lines)(void *arg, const char *keywords,
                       const struct entry *from, const struct entry *into,
                       struct entry *ret);
    void *arg;
};

/* When a claim was last seen to change. */
struct last_heartbeat {
    int64_t at_ns;
    uint64_t serial, beats;
};

/* What the rules remember while the process lives. Zeroed at its start. */
struct memory {
    enum share_request request; /* the caller sets it, and the rules take it */
    enum share_request forced;  /* the request that is being carried out */
    bool has_scanned, has_looked; /* at the local side, and at both */
    /* After an outage, the caller sets these three times to 0. */
    struct last_heartbeat verdict, turn;
    int64_t version_ns; /* when the shared files were last seen to change */
    uint64_t version;
    int64_t mark_ns;   /* since when the source has had a mark, or 0 */
    uint64_t primary;  /* the last cluster that had a verdict of its own */
    int64_t queued_ns; /* since when a restart has awaited its turn, or 0 */
    bool has_tried_environment; /* the daemon may have other variables */
    bool was_interrupted; /* an earlier process has left a load unfinished */
    int64_t writing_ns;   /* since when a differing file has been open, or 0 */
    int64_t editing_ns;   /* since when edits have ended each trial, or 0 */
    /* After a failed attempt to publish, the next one waits until then. */
    int64_t publish_ns;
};

enum share_state {
    SHARE_IDLE,
    SHARE_UNINSTALLED, /* the service's package was removed */
    SHARE_LOST,        /* a side is missing, or has gone back in time */
    SHARE_WRITING,     /* a program has not finished with a file */
    SHARE_WAITING,     /* for a verdict or the claim */
    SHARE_BLOCKED,     /* a difference remains until somebody acts */
    SHARE_DUE          /* the plan is to be carried out now */
};

enum shared_files { FILES_UNTRIED, FILES_GOOD, FILES_BAD };

/* What a round does. A zeroed plan does nothing. */
struct round_plan {
    /* Which claim it holds meanwhile. */
    enum {
        CLAIMS_NOTHING,
        CLAIMS_TRIAL, /* the right to give the next verdict */
        CLAIMS_TURN   /* its lane, for a restart; it gives no verdict */
    } claims;
    /* Which files the service gets. */
    enum {
        LOADS_NOTHING,
        LOADS_LOCAL,   /* those that are on the disk */
        LOADS_INCOMING /* the received and merged ones, once installed */
    } loads;
    /* Why a reload would not suffice for these files. */
    enum {
        RESTARTS_NOT,
        RESTARTS_AFTER_JOIN, /* the daemon has files from before the share */
        RESTARTS_FOR_ENVIRONMENT /* its unit or /etc/default has changed */
    } restarts;
    /* How long the service must then survive. */
    enum {
        WATCHES_NOT,     /* the edits never pause, so a trial cannot wait */
        WATCHES_BRIEFLY, /* another machine has tried these files */
        WATCHES_FULLY    /* this machine is the canary */
    } watches;
    bool publishes; /* the edits, if they pass */
};

struct decision {
    enum share_state state;
    int64_t retry_ns; /* when to decide again at the latest, or 0 */

    enum lost_cause lost;
    size_t lost_root; /* the first that is missing, if that is the cause */
    size_t counts[PATH_STATES];
    struct share_version version;
    enum shared_files judged;
    bool has_edits;            /* some local version is not the cluster's */
    bool is_known_bad;         /* those edits have failed on another machine */
    bool lacks_shared_version; /* a stuck path has not received its change */
    bool may_be_standby;       /* so the machine writes nothing */
    struct machine_record record; /* this machine's, for the others */
    struct round_plan plan;       /* if the state is SHARE_DUE */
};

/* Updates the bases and the states of the paths, and decides. */
struct decision rules_decide(struct ledger *l, struct memory *m,
                             const struct facts *f);

/* Records what a scan of the local files has found. rules_decide() does so too,
 * but needs the cluster. */
void rules_note_scan(struct ledger *l, struct memory *m);
/* Lets the shared files replace what the last scan has found in the paths that
 * are new to the share. rules_decide() does so too. */
void rules_join(struct ledger *l, struct memory *m, const struct facts *f);
/* Whether the local version stays in a join, although it differs. */
bool rules_join_keeps(struct ledger *l, struct share_path *p,
                      const struct facts *f);
/* Records that the machine is back after `keelfs leave`. If its cluster has
 * gone on, or lacks the source, the machine begins like a new one. A restored
 * or another cluster may have older files, so there it keeps its bases, and
 * loses track unless both sides are equal. */
void rules_note_return(struct ledger *l, const struct facts *f);
/* Records that a package has changed the path from `old` to `now`. */
void rules_note_package(struct ledger *l, const char *key,
                        const struct entry *old, const struct entry *now,
                        enum package_change how);
/* Records that the package manager has run. */
void rules_note_packaging(struct ledger *l, bool is_service_missing);

/* Allows another attempt, because something outside the share has changed. */
void rules_forget_failures(struct ledger *l);
/* Records that the path's edit has failed. */
void rules_note_failure(struct ledger *l, struct share_path *p);
/* Whether the local version is one that the cluster lacks. */
bool path_has_edit(const struct share_path *p);
uint64_t version_hash(struct share_version v);
/* Any write but the mirror's would end a standby (cmd-H4). */
bool rules_may_be_standby(const struct ledger *l, const struct memory *m,
                          const struct facts *f);

#endif
