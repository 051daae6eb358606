/* The state of a cluster, merged from the reports (report.h) of all members
 * that respond. `keelfs status`, `keelfs machine list` and the web page show
 * it. All texts from other machines are reduced to printable ASCII. */
#ifndef ADMIN_STATUS_OVERVIEW_H
#define ADMIN_STATUS_OVERVIEW_H

#include "admin/status/service_report.h"
#include "lib/base/arena.h"
#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/net/tls/tls.h"
#include "lib/pki/token.h"

#define OVERVIEW_TIMEOUT_MS 2000
#define OVERVIEW_UNKNOWN    INT64_C(-1) /* stands for any unknown number */

enum machine_state {
    MACHINE_UP,
    /* No report shows a recent request from this mount-only machine, but it may
     * have contacted a member whose report is missing or incomplete. */
    MACHINE_UNKNOWN,
    MACHINE_DOWN,
    /* The member runs, but gives this machine no report. */
    MACHINE_UNREACHABLE,
    MACHINE_NOT_STARTED,
    MACHINE_NO_LEADER,
    MACHINE_BEHIND,
    MACHINE_STALLED,
    MACHINE_DISK_FULL,
    MACHINE_DAMAGED,
    MACHINE_CORRUPT
};
const char *machine_state_text(enum machine_state state);

struct machine_row {
    const char *id, *name, *role, *version, *address; /* "" if unknown */
    bool is_member, is_voter, is_self, is_ephemeral;
    bool is_blocked; /* a mount-only machine can reach no enrollment port */
    enum machine_state state;
    int64_t contact_s, used_bytes, backup_age_s, expires_s;
    int64_t heartbeat_s; /* the age of a mount-only machine's last heartbeat */
    int64_t failed_save_s; /* the age of its mounts' last failed save */
    int64_t clock_error_s; /* > 0: its clock is ahead; 0: no error is known */
    /* For a member, `report` has the fields in which it describes itself. If it
     * sent no report, `report` is empty and `failure` gives the reason. */
    struct buf report;
    const char *failure;
    enum tls_cause tls_cause;    /* of that failure */
    bool has_responded;          /* if only with an error */
    bool is_new;                 /* the member has not published its name yet */
    bool seems_outdated;         /* by the way that it refuses another member */
    const char *services;        /* see service_report.h */
    const char *peer_address;    /* "" if unknown */
    const char *private_address; /* on which it listens behind NAT, or "" */
    /* The responding members that have no connection to it, or "". */
    const char *unconnected;
    uint64_t
        heard_bytes; /* what the responding members have received from it */
};

struct client_row {
    const char *user;
    int64_t expires_s;
    int64_t lifetime_s; /* 0 if a release before 0.6.0 issued it */
};

/* The values are the exit statuses of `keelfs status`. */
enum severity { SEVERITY_NOTE, SEVERITY_WARNING, SEVERITY_CRITICAL };

struct problem {
    enum severity severity;
    const char *code, *text;
    const char *fix; /* "" for a note that only says what was not checked */
    /* The share that it is about, or NULL. The other machines' reports of this
     * code for that share repeat this problem, and are left out. */
    const char *service;
    const char *paths; /* all that it is about, separated by tabs, or NULL */
};

enum cluster_state {
    CLUSTER_QUORUM,
    CLUSTER_NO_QUORUM,
    CLUSTER_UNREACHABLE, /* no member has sent a report */
    /* The local server does not recognize this machine's key. */
    CLUSTER_FOREIGN,
    CLUSTER_REFUSES /* the members that responded refuse this machine */
};

/* How the cluster was set up, which decides the fixes that are possible. */
enum cluster_kind { CLUSTER_ENROLLED, CLUSTER_MANUAL, CLUSTER_ETCD };

struct overview {
    enum cluster_kind kind;
    struct arena arena;
    char id[PKI_ID_SIZE]; /* this machine's ID */
    enum cluster_state state;
    struct machine_row *machines; /* members first, then by name */
    struct client_row *clients;
    struct problem *problems; /* the most severe first */
    size_t machines_count, clients_count, problems_count, problems_capacity;
    struct service_row *services; /* this machine's, for `keelfs status` */
    struct service_group *groups; /* all machines', see service_groups.h */
    size_t services_count, groups_count;
    size_t names_max; /* how many machines of a group are named */
    size_t voters, voters_up;
    /* The store's size and quota on the member whose store is fullest. */
    int64_t used_bytes, quota_bytes;
    /* The age of the newest backup, and the earliest expiry of a
     * certificate. */
    int64_t backup_age_s, expires_s;
    const char *backup_holder, *expiry_holder;
    /* The ages of the oldest backup, and of the newest one that was copied to
     * another machine. */
    int64_t oldest_backup_age_s, copy_age_s;
    const char *oldest_backup_holder, *copy_holder;
    /* See recheck.h. */
    size_t rechecks;
    int64_t began_ns, first_applied;
    int64_t awaited; /* admin_status.raft_awaited of the leader */
    enum { WRITES_COMMIT, WRITES_PENDING, WRITES_STUCK } writes;
};

/* Asks all members at once, with the credentials in the PKI directory. It
 * blocks. `peer_url` is this member's, or "" on a mount-only machine. */
void overview_collect(const char *dir, const char *peer_url, int64_t timeout_ms,
                      struct overview *ret);
/* Like overview_collect(), but asks again while a finding may pass by itself
 * (recheck.h). */
void overview_collect_settled(const char *dir, const char *peer_url,
                              int64_t timeout_ms, struct overview *ret);
void overview_fini(struct overview *o);

/* --- building an overview from another source --- */

/* Returns a copy in printable ASCII, apart from NULs. */
char *overview_text(struct arena *a, struct bytes text);
/* Fills the next element of o->machines from a report's row. */
struct machine_row *overview_add_machine(struct overview *o,
                                         const struct buf *row);
/* Records that the member named `from` has no connection to `to`. */
void overview_add_unconnected(struct overview *o, struct machine_row *to,
                              const char *from);
/* Sorts the machines, counts the voters, and says whether they are a quorum. */
enum cluster_state overview_count_voters(struct overview *o, bool has_leader);

/* --- finding problems (diagnosis.c) --- */

void overview_clear_totals(struct overview *o);
/* Derives the totals and the problems. overview_collect() calls it. */
void overview_diagnose(struct overview *o);
/* `format` gives the problem's text, a newline, and its fix. The result is
 * valid until the next call. */
struct problem *overview_add_problem(struct overview *o, enum severity severity,
                                     const char *code, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
enum severity overview_severity(const struct overview *o);
/* Formats a duration, such as "5 min". Returns `ret`. */
char *overview_duration(int64_t seconds, char ret[32]);
/* Formats a duration exactly, as the value of a flag, such as "90d". */
char *overview_flag_duration(int64_t seconds, char ret[32]);

/* --- JSON and metrics (overview_json.c) --- */

void overview_write_json(const struct overview *o, struct buf *to);
/* Call this before service_groups_diagnose(), whose problems do not count. */
void overview_write_metrics(const struct overview *o, struct buf *to);

#endif
