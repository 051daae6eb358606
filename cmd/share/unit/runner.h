/* A share on a real machine: the `struct share_world` of its disk, its mount
 * and systemd. Everything runs in one thread, with blocking calls on the mount.
 * A share that is stuck in such a call therefore loses its claim. */
#ifndef CMD_SHARE_UNIT_RUNNER_H
#define CMD_SHARE_UNIT_RUNNER_H

#include "cmd/share/cluster/suspects.h"
#include "cmd/share/local/local_scan.h"
#include "cmd/share/local/records.h"
#include "cmd/share/service/reload.h"

/* It must not move. */
struct runner {
    struct share_world world;
    struct share_settings settings;
    struct arena arena;
    struct records records;
    struct local_scan local;
    struct source source;
    struct suspects suspects;
    struct reload reload;

    char run_dir[PATH_MAX];
    struct buf state, details; /* see state.h */
    char copies[PATH_MAX];     /* where replaced files are saved; may be "" */

    int source_events;  /* an eventfd, or -1 if the source is not watched */
    bool is_source_due; /* it may have changed since it was read */

    struct verdict claim; /* this machine's, while beat_ns is not 0 */
    int64_t beat_ns;      /* when to renew it */
    /* The last time at which a write of a trial attribute was refused, or 0. */
    int64_t refused_ns;
    bool has_described; /* the share's paths are in an attribute */

    /* The disk has the files from before sharing (bind_mount.h). The rules then
     * see a stopped service, so that they install the shared files without a
     * reload, and a failure cannot give the service the old ones. */
    bool has_old_files;

    /* A scan fails without a fault if it may have seen a package's change. */
    bool minds_packages;

    /* The first failure of this round; ST_OK if there was none. */
    enum status failure;
    struct fault why;
    bool has_lost_blob;       /* that is the cause of the failure */
    struct fault unpublished; /* why publishing has failed last, or "" */
};

/* Does not access the mount. `settings` stays with the caller. */
void runner_init(struct runner *r, const struct share_settings *settings);
/* Finds the roots, and loads the ledger. ST_NO_LEADER: the mount does not work
 * now. After a failure, it can be repeated. */
enum status runner_open(struct runner *r, struct fault *reterr) MUST_USE;
void runner_fini(struct runner *r);

/* Tells authors.c which units are the daemon's, if that matters. */
void runner_name_daemons(struct runner *r);
/* Reads both sides. */
enum status runner_read(struct runner *r, struct fault *reterr) MUST_USE;
/* Writes the files of state.h. */
void runner_publish(struct runner *r);

/* Takes in events and renews the claim. Returns at `until_ns`, or with true if
 * a scan of the local files is due. With `wants_source`, it also returns true
 * if the source may have changed. */
bool runner_wait(struct runner *r, int64_t until_ns, bool wants_source);

#endif
