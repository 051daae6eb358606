/* The part of `keelfs restore` that reads the backup: it builds the data
 * directory of a single-node cluster, and chooses the cluster's CA. These
 * functions block. */
#ifndef ADMIN_RESTORE_RESTORATION_H
#define ADMIN_RESTORE_RESTORATION_H

#include "lib/pki/recovery.h"

enum restoration_source {
    /* The backup's newest CA, decrypted with the recovery key. */
    RESTORATION_BACKUP,
    /* The backup's newest CA, found in this machine's files. */
    RESTORATION_SAME,
    RESTORATION_OTHER, /* a different CA, found in this machine's files */
    RESTORATION_NEW
};

struct restoration {
    const char *file, *data_dir, *name, *peer_url;
    /* May hold a CA and a member list from the old cluster. */
    const char *pki_dir;
    const struct pki_recovery_key *key; /* may be NULL */
    uint64_t bump_revision;
    bool ignores_old_members;
    void (*on_progress)(void *arg, uint64_t done, uint64_t all);

    /* Results. The caller frees `ca` and the buffers, even after a failure. */
    struct pki_ca *ca;
    enum restoration_source source;
    bool has_recovery_key; /* the store has `ca`, encrypted to a recovery key */
    bool has_old_address;  /* a member in the backup had `peer_url` */
    bool had_witness;      /* or may have had; the restored cluster has none */
    int64_t made_s;        /* Unix time of the backup; 0 if it is not known */
    int64_t revision, raised_revision;
    uint64_t keys_count;
    struct buf services; /* a line for each deployed service's stable release */
    /* For each other member, "NAME PEER-URL REPORT" and a NUL. See
     * admin/status/service_report.h for the report. */
    struct buf members;
};

/* Returns ST_EXISTS if the directory has data. */
enum status restoration_check_directory(const char *data_dir,
                                        struct fault *reterr) MUST_USE;
/* Restores the backup and fills in the results. A failure leaves no data
 * directory. */
enum status restoration_run(struct restoration *r,
                            struct fault *reterr) MUST_USE;
/* Allows a member to start on the restored data. Call it once the machine's
 * certificates and settings match that data. */
enum status restoration_finish(const struct restoration *r,
                               struct fault *reterr) MUST_USE;

#endif
