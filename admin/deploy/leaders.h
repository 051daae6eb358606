/* Knows who holds the locks below /leaders/, and which elected services have
 * failed, for `keelfs status`. It reads this member's copy of those keys in the
 * background whenever they change. The functions are used like those of
 * survey.h. */
#ifndef ADMIN_DEPLOY_LEADERS_H
#define ADMIN_DEPLOY_LEADERS_H

#include "lib/base/buf.h"
#include "lib/kv/kv.h"
#include "lib/net/loop.h"

#define LEADERS_ROOT "/leaders/"
/* The program in the author of a candidate's key, if keelfs-leader@ wrote it
 * for the service of that name. Other programs take locks below LEADERS_ROOT
 * too. */
#define LEADERS_PROGRAM "keelfs-leader"
/* The key LOCK + LEADERS_FAILURE + MACHINE holds a machine's last failure. It
 * is not below the lock's name, where any key would count as a candidate. */
#define LEADERS_FAILURE ".failed@"
/* The key LEADERS_ROOT + NAME + LEADERS_WAITING + MACHINE exists while the
 * service only waits for its timer. It has the lease of the leader's key, and
 * the value "job" unless the service may be a daemon. */
#define LEADERS_WAITING ".waiting@"
/* The key LOCK + LEADERS_LAST_RUN holds the Unix time, in nanoseconds, at which
 * a timer with Persistent=yes last started the service. It has no lease. */
#define LEADERS_LAST_RUN ".last-run"
/* The local file LEADERS_STATE + NAME/ + LEADERS_ENDED says why the service
 * last made this machine hand over. */
#define LEADERS_STATE "/run/keelfs-leader/"
#define LEADERS_ENDED "ended"
/* cmd/discovery/README.md describes these local files. */
#define LEADERS_WORKING       "working"
#define LEADERS_STANDBY_LINKS "/run/keelfs-standby"
#define LEADERS_GUARD_DIR     "/etc/systemd/system.attached"
#define LEADERS_GUARD         "keelfs-leader.conf"

struct leaders *leaders_new(struct loop *loop, struct kv *kv);
void leaders_stop(struct leaders *l);
void leaders_free(struct leaders *l);

/* Adds the leaders to a member's report. */
void leaders_describe(const struct leaders *l, struct buf *report);

#define LEADERS_STANDBYS_MAX 8

struct leaders_lock {
    const char *name, *machine;
    /* The next candidates, in order. The list ends with "". */
    const char *standbys[LEADERS_STANDBYS_MAX + 1];
    int64_t standby_count;
    const char *waiting; /* the value of its LEADERS_WAITING key, or "" */
    const char *program; /* that holds the lock, or "" if unknown */
};
/* Reads a lock from a report. Returns false after the last one. */
bool leaders_get(const struct buf *report, size_t index,
                 struct leaders_lock *ret);
/* Whether the report proves that the lock LEADERS_ROOT + name has had no
 * candidate for a minute. */
bool leaders_is_vacant(const struct buf *report, const char *name);

struct leaders_failure {
    const char *name;
    const char *machines; /* such as "n1 (exit status 1), n2 (…)" */
};
/* Reads a failed service from a report. Returns false after the last one. */
bool leaders_get_failure(const struct buf *report, size_t index,
                         struct leaders_failure *ret);

#endif
