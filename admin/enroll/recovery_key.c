/* Keeps a copy of each CA, encrypted to the recovery key, in the registry's
 * record of that CA (invariant admin-E9 in README.md). Every snapshot of the
 * store therefore includes the copy. */

#include "lib/pki/recovery.h"

#include <inttypes.h>

#include "admin/enroll/agent.h"
#include "lib/base/text.h"

static enum status read_record(struct agent *a, int64_t generation,
                               struct buf *ret)
{
    scoped_buf id = {0};
    buf_printf(&id, "%" PRId64, generation);
    return registry_get(a->registry, RECORD_CA, buf_text(&id), ret, NULL);
}

bool recovery_describe_ca(const struct pki_ca *ca, const char *public_key,
                          struct buf *to)
{
    scoped_buf sealed = {0};
    const bool is_sealed = pki_ca_seal(ca, public_key, &sealed);
    fields_set_number(to, "generation", pki_ca_generation(ca));
    fields_set(to, "hash", pki_ca_hash(ca));
    if (is_sealed) {
        fields_set(to, "recovery", public_key);
        fields_set(to, "sealed", buf_text(&sealed));
    }
    return is_sealed;
}

/* Returns ST_BUSY unless this member has the newest CA. */
static enum status check_newest(struct agent *a)
{
    struct generations all;
    const enum status st = reconcile_generations(a, &all);
    return st == ST_OK && strcmp(all.hash, pki_ca_hash(a->ca)) != 0 ? ST_BUSY
                                                                    : st;
}

static enum status seal(struct agent *a, const char *public_key,
                        struct fault *reterr)
{
    scoped_buf record = {0};
    enum status st = check_newest(a);
    if (st == ST_OK && !recovery_describe_ca(a->ca, public_key, &record)) {
        st = fault_set(reterr, ST_INVALID,
                       "the recovery key is not an ECDSA P-256 key: run "
                       "'keelfs recovery-key create'");
    }
    if (st == ST_OK) {
        st = registry_update(a->registry, RECORD_CA,
                             fields_get(&record, "generation"), &record);
    }
    /* Check again: a concurrent rotation may have encrypted a newer CA to the
     * previous recovery key. */
    return st == ST_OK ? check_newest(a) : st;
}

enum status recovery_rotate(struct agent *a, struct pki_ca *ca,
                            struct fault *reterr)
{
    const int64_t previous = pki_ca_generation(ca) - 1;
    scoped_buf before = {0}, after = {0};
    enum status st = read_record(a, previous, &before);
    /* Create the CA's record before writing the CA to disk: if two members
     * rotate at once, only one can create the record. */
    if (st == ST_OK || st == ST_NOT_FOUND) {
        st = reconcile_publish_ca(a, ca, fields_get(&before, "recovery"));
    }
    if (st == ST_OK) {
        log_info("made CA %" PRId64, pki_ca_generation(ca));
        st = identity_replace_ca(a, ca, reterr);
    } else {
        pki_ca_free(ca);
    }
    /* Another member may have replaced the recovery key meanwhile. */
    if (st == ST_OK && read_record(a, previous, &after) == ST_OK &&
        !fields_has(&after, "recovery", fields_get(&before, "recovery"))) {
        st = seal(a, fields_get(&after, "recovery"), reterr);
    }
    return st;
}

/* Reads the newest CA's record, which is empty if there is none. */
static enum status read_newest(struct agent *a, struct generations *ret_all,
                               struct buf *ret)
{
    const enum status st = reconcile_generations(a, ret_all);
    return st == ST_OK && ret_all->newest > 0
               ? read_record(a, ret_all->newest, ret)
               : st;
}

/* The key file is imported only if the cluster has no recovery key, so a stale
 * copy of the file does no harm. */
enum status recovery_import(struct agent *a, struct fault *reterr)
{
    struct generations all;
    scoped_buf file = {0}, record = {0};
    if (!file_exists(a->dir, PKI_RECOVERY)) {
        return ST_OK;
    }
    enum status st = file_read(a->dir, PKI_RECOVERY, &file, reterr);
    if (st == ST_OK) {
        st = read_newest(a, &all, &record);
    }
    if (st == ST_OK && fields_has(&record, "hash", pki_ca_hash(a->ca)) &&
        fields_has(&record, "recovery", "") &&
        pki_is_public_key(buf_text(&file))) {
        st = seal(a, buf_text(&file), reterr);
    }
    return st == ST_OK ? file_delete(a->dir, PKI_RECOVERY, reterr) : st;
}

enum status recovery_report(struct agent *a)
{
    struct generations all;
    scoped_buf record = {0};
    char version[PKI_HASH_SIZE];
    const enum status st = read_newest(a, &all, &record);
    const enum admin_backup_ca state =
        pki_ca_generation(a->ca) < all.oldest ? ADMIN_CA_RETIRED
        : fields_has(&record, "sealed", "")   ? ADMIN_CA_UNSEALED
                                              : ADMIN_CA_SEALED;
    fields_set_number(&record, "oldest", all.oldest);
    pki_hash(buf_bytes(&record), version);
    if (st != ST_OK) {
        return st;
    }
    const bool is_changed = strcmp(version, a->recovery_version) != 0;
    const bool is_first = a->recovery_version[0] == '\0';
    memcpy(a->recovery_version, version, sizeof version);
    if (is_changed && state == ADMIN_CA_UNSEALED) {
        log_warn("the cluster has no recovery key, so its backups cannot "
                 "restore its certificates: run 'keelfs recovery-key create'");
    }
    return registry_note_ca(a->registry, state, is_changed && !is_first);
}

enum status operation_recovery_key(struct agent *a, struct operation *op)
{
    const char *wanted = fields_get(&op->request, "key");
    struct generations all;
    scoped_buf record = {0};
    enum status st = read_newest(a, &all, &record);
    const bool changes =
        wanted[0] != '\0' && !fields_has(&record, "recovery", wanted);
    fields_set(&op->response, "key", fields_get(&record, "recovery"));
    if (st != ST_OK || !changes) {
        return st;
    }
    if (!fields_has(&op->response, "key", "") &&
        !fields_has(&op->request, "replace", "true")) {
        return fault_set(
            &op->why, ST_INVALID,
            "the cluster already has a recovery key, which cannot be shown "
            "again: if it is lost or has leaked, add --replace");
    }
    st = seal(a, wanted, &op->why);
    if (st == ST_BUSY) {
        return fault_set(&op->why, st,
                         "this member does not have the cluster's newest CA: "
                         "use another member, or run 'keelfs ca rotate'");
    }
    if (st == ST_OK) {
        log_info("the cluster has a new recovery key");
    }
    return st;
}
