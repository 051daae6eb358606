/* The state that lifecycle.c and stopping.c share. */
#ifndef CMD_SERVER_LIFECYCLE_INTERNAL_H
#define CMD_SERVER_LIFECYCLE_INTERNAL_H

#include "admin/deploy/survey.h"
#include "admin/enroll/enroll.h"
#include "cmd/common/systemd.h"
#include "cmd/server/clients.h"
#include "cmd/server/handover.h"
#include "cmd/server/initial_corrupt_check.h"
#include "cmd/server/mounts.h"
#include "cmd/server/options/server_options.h"
#include "cmd/server/root_password.h"
#include "lib/base/time_units.h"

enum phase {
    STARTING, /* waits for the node, or for root's password to be set */
    READY,
    CHECKING,
    CHECKED,
    SERVING,
    STOPPING, /* nothing new is begun, and clients get their responses */
    PAUSING,  /* the mounts are paused for the next process */
};

enum mounting { MOUNTS_WAITING, MOUNTS_DUE, MOUNTS_SERVED, MOUNTS_STALE };

struct server {
    const struct server_options *options;
    struct fs_options fs_options;
    struct fs_host host; /* theirs */
    struct loop *loop;
    struct server_tls *tls;
    struct expiry_log *expiry_log;
    struct node *node;
    struct enroll *enroll;
    struct survey *survey;
    struct clients *clients;
    struct mounts *mounts;
    struct notify *notify; /* NULL: no service manager */
    struct admin_defragment defragment;
    struct initial_check *check;
    struct root_password *root_password;
    struct loop_hook hook;
    struct loop_timer *patience; /* with calls in progress when stopping */
    int64_t drain_ns;            /* when the clients were asked to leave */
    bool awaits_partner;         /* it led alone when the stop began */
    struct handover *mounted;    /* mounts that are there already */
    struct successor successor;  /* pid 0: none */
    struct loop_poll *speaks;
    struct loop_timer *successor_timeout;
    struct loop_timer *leader_timeout; /* NULL: mounts wait for none */
    struct loop_timer *quiet_timeout;  /* not NULL: the mounts are to stay */
    struct buf identity;
    enum phase phase;
    enum mounting mounting;
    const bool is_reload; /* see lifecycle_run() */
    int exit_status;
};

/* --- stopping.c --- */

/* A late callback must not undo a stop. */
void server_advance(struct server *s, enum phase to);
void server_stop(struct server *s, int exit_status);
void server_forget_successor(struct server *s);
/* Once clients have their answers; the mounts' programs do not notice. */
void server_go_on_handing_over(struct server *s);
void server_signalled(void *arg, int signal);

#endif
