/* Issues certificates to other machines and to clients, and rotates the CA. */

#include <inttypes.h>
#include <stdlib.h>

#include "admin/enroll/agent.h"
#include "admin/status/outdated.h"
#include "admin/status/pulse.h"
#include "lib/base/hmap.h"
#include "lib/base/text.h"
#include "lib/net/peer/peer_address.h"

/* --- issuing certificates --- */

static void add_ca(const struct agent *a, struct operation *op)
{
    scoped_buf pem = {0};
    pki_ca_write(a->ca, &pem);
    fields_set(&op->response, PKI_CA, buf_text(&pem));
}

static enum status add_cert(const struct agent *a, const struct pki_subject *s,
                            struct operation *op)
{
    scoped_buf pem = {0};
    const enum status st = pki_issue(a->ca, s, &pem, &op->why);
    fields_set(&op->response, PKI_CERT, buf_text(&pem));
    return st;
}

/* Issues a certificate unless the request has a current one. The response says
 * when the machine's certificate expires in either case. */
static enum status add_cert_if_due(const struct agent *a,
                                   const struct pki_subject *s,
                                   struct operation *op)
{
    enum status st = ST_OK;
    int64_t expiry_s = pki_current_expiry(
        a->ca, s, bytes_of(fields_get(&op->request, PKI_CERT)));
    if (expiry_s == 0) {
        st = add_cert(a, s, op);
        expiry_s =
            pki_cert_expiry(bytes_of(fields_get(&op->response, PKI_CERT)));
    }
    fields_set_number(&op->response, "expires", expiry_s);
    return st;
}

void issuance_describe(struct operation *op)
{
    static const char *const copied[] = {"kind", "name", "url", "prefix",
                                         "ephemeral"};
    for (size_t i = 0; i < count_of(copied); i++) {
        fields_set(&op->response, copied[i],
                   fields_get(&op->machine, copied[i]));
    }
    fields_set_number(&op->response, "access",
                      fields_number(&op->machine, "access"));
}

enum status issuance_common_files(struct agent *a, struct buf *to)
{
    scoped_buf pem = {0};
    pki_ca_write_trusted(a->ca, &pem);
    fields_set(to, PKI_TRUSTED, buf_text(&pem));
    return machine_addresses(a, to);
}

/* The certificate's contents come from the machine's record, never from the
 * request. */
enum status issuance_equip(struct agent *a, struct operation *op,
                           const char *id)
{
    char name[RECORD_NAME_SIZE];
    struct peer_address url = {.host = ""};
    struct pki_subject subject = {.name = record_name(RECORD_MACHINE, id, name),
                                  .key = fields_get(&op->machine, "key"),
                                  .lifetime_s = a->options->cert_lifetime_s};
    enum status st = issuance_common_files(a, &op->response);
    if (st == ST_OK && fields_has(&op->machine, "kind", "member")) {
        st =
            peer_address_parse(fields_get(&op->machine, "url"), &url, &op->why);
        subject.hosts = url.host;
        add_ca(a, op);
    }
    fields_set_number(&op->response, "lifetime", subject.lifetime_s);
    issuance_describe(op);
    return st == ST_OK ? add_cert_if_due(a, &subject, op) : st;
}

/* Records that the machine has a certificate from the current CA. */
static enum status store_generation(struct agent *a, const char *id,
                                    struct buf *record)
{
    /* This member may lag, and must not undo a `keelfs machine set`. */
    enum status st = registry_barrier(a->registry);
    if (st == ST_OK) {
        st = registry_get(a->registry, RECORD_MACHINE, id, record, NULL);
    }
    fields_set_number(record, "generation", pki_ca_generation(a->ca));
    return st == ST_OK
               ? registry_update(a->registry, RECORD_MACHINE, id, record)
               : st;
}

/* ST_EXISTS is the one refusal at which the mount of an old release stops. */
static enum status check_release(struct agent *a, struct operation *op)
{
    const char *id = fields_get(&op->request, "id");
    const char *sent = fields_get(&op->request, "version");
    if (!release_is_outdated(sent)) {
        return ST_OK;
    }
    if (log_limit_allows(&a->outdated_mounts, hash_bytes(bytes_of(id), 0),
                         LOG_LIMIT_HOURLY, op->received_ns)) {
        char version[PULSE_VERSION_SIZE];
        pulse_copy_version(bytes_of(sent), version);
        log_warn("refused the mount of machine '%s' (%s), whose keelfs (%s) is "
                 "older than " OLDEST_RELEASE ": install the members' release "
                 "there, and start the mount again",
                 fields_get(&op->machine, "name"), id,
                 version[0] != '\0' ? version : "unknown version");
    }
    return fault_set(&op->why, ST_EXISTS,
                     "the cluster refuses this machine, which runs a release "
                     "of keelfs before " OLDEST_RELEASE
                     ": install the members' "
                     "release here, and start the mount again");
}

enum status operation_renew(struct agent *a, struct operation *op)
{
    const char *id = fields_get(&op->request, "id");
    if (fields_has(&op->machine, "kind", "member")) {
        return fault_set(
            &op->why, ST_INVALID,
            "a cluster member cannot request a new certificate from another "
            "member: each member renews its own certificate automatically");
    }
    enum status st = check_release(a, op);
    if (st == ST_OK) {
        st = clone_check_caller(a, op);
    }
    if (st == ST_OK) {
        st = issuance_equip(a, op, id);
    }
    if (st != ST_OK || !fields_has(&op->response, PKI_CERT, "")) {
        return st;
    }
    /* No certificate was issued, so the machine has one from the current CA.
     * The offer comes first, because it is for the record that the response
     * describes, and store_generation() may find a newer one. */
    const int64_t generation = pki_ca_generation(a->ca);
    const bool is_stored =
        fields_number(&op->machine, "generation") >= generation;
    if (!is_stored) {
        fields_set_number(&op->machine, "generation", generation);
    }
    if (op->rival == RIVAL_NONE && fields_has(&op->response, "undecided", "")) {
        pulses_offer(&op->machine, &op->response);
    }
    return is_stored ? ST_OK : store_generation(a, id, &op->machine);
}

enum status operation_issue(struct agent *a, struct operation *op)
{
    const struct pki_subject subject = {
        .name = fields_get(&op->request, "user"),
        .key = fields_get(&op->request, "key"),
        .lifetime_s = fields_number(&op->request, "lifetime")};
    scoped_buf record = {0};
    enum status st = registry_get(a->registry, "", subject.name, &record, NULL);
    if (st == ST_NOT_FOUND) {
        st = fault_set(&op->why, ST_INVALID,
                       "there is no user '%s': run 'keelfs user add %s "
                       "--no-password' first",
                       subject.name, subject.name);
    } else if (bytes_starts_with(bytes_of(subject.name),
                                 bytes_of(RECORD_ANY))) {
        st = fault_set(
            &op->why, ST_INVALID,
            "choose another user name: names that begin with '" RECORD_ANY
            "' are reserved for keelfs");
    }
    if (st == ST_OK) {
        st = add_cert(a, &subject, op);
    }
    if (st == ST_OK) {
        st = issuance_common_files(a, &op->response);
    }
    if (st == ST_OK) {
        st = registry_get(a->registry, RECORD_CLIENT, subject.name, &record,
                          NULL);
    }
    if (st == ST_OK || st == ST_NOT_FOUND) {
        clients_note_issue(pki_ca_generation(a->ca), op, &record);
        st = registry_create(a->registry, RECORD_CLIENT, subject.name, &record);
    }
    if (st == ST_USER_EXISTS) {
        st = registry_update(a->registry, RECORD_CLIENT, subject.name, &record);
    }
    return st;
}

/* --- CA rotation --- */

/* Sends the CA's private key to another member. This needs no quorum, because a
 * quorum may be impossible until the caller has the key. A member that was
 * removed before the CA was created still cannot get the key: this member must
 * have applied the CA's record, and so has also applied that earlier
 * removal. */
enum status operation_ca_key(struct agent *a, struct operation *op)
{
    scoped_buf record = {0}, id = {0};
    struct registry_member member;
    buf_printf(&id, "%" PRId64, pki_ca_generation(a->ca));
    enum status st =
        registry_get(a->registry, RECORD_CA, buf_text(&id), &record, NULL);
    if (st == ST_OK && !fields_has(&record, "hash", pki_ca_hash(a->ca))) {
        st = ST_BUSY;
    }
    if (st == ST_OK) {
        st = machine_member(a, &op->machine, &member);
        if (st == ST_NOT_FOUND) {
            st = fault_set(&op->why, ST_DENIED, "this machine is not a member");
        }
    }
    if (st == ST_OK &&
        fields_number(&op->request, "generation") < pki_ca_generation(a->ca)) {
        add_ca(a, op);
    }
    return st;
}

/* Sets *ret to true if a member was removed after the CA of this generation was
 * created. That member may have the CA's private key. */
static enum status is_exposed(struct agent *a, int64_t generation, bool *ret)
{
    scoped_buf ids = {0}, record = {0};
    enum status st = reconcile_cluster(a);
    if (st == ST_OK) {
        st = registry_list(a->registry, RECORD_REMOVED, &ids);
    }
    *ret = false;
    registry_each (id, &ids) {
        if (st == ST_OK) {
            st = registry_get(a->registry, RECORD_REMOVED, id, &record, NULL);
            /* A removal record may have been purged since it was listed. */
            st = st == ST_NOT_FOUND ? ST_OK : st;
            *ret |= fields_number(&record, "generation") >= generation;
        }
    }
    return st;
}

static enum status make_ca(struct agent *a, struct operation *op,
                           int64_t generation)
{
    scoped_buf ids = {0};
    /* Revoke all join tokens, because they contain the old CA's hash. */
    enum status st = registry_list(a->registry, RECORD_TOKEN, &ids);
    registry_each (id, &ids) {
        st = st == ST_OK ? machine_remove(a, id) : st;
    }
    return st == ST_OK
               ? recovery_rotate(a, pki_ca_new(a->ca, generation), &op->why)
               : st;
}

/* Resumes an unfinished CA rotation. Creates a new CA instead if no rotation is
 * unfinished, if this member lacks the newest CA's key, or if a removed member
 * may have that key. */
enum status operation_rotate_begin(struct agent *a, struct operation *op)
{
    struct generations all = {0};
    bool exposed = false;
    enum status st = reconcile_self(a, &op->why);
    if (st == ST_OK || st == ST_BUSY) {
        op->why.text[0] = '\0';
        st = reconcile_generations(a, &all);
    }
    if (st == ST_OK) {
        st = is_exposed(a, all.newest, &exposed);
    }
    /* A CA rotation is unfinished if an older CA still has a record and this
     * member still trusts an older CA. The record alone is no proof, because a
     * restore can bring back the record of a retired CA. */
    const bool is_unfinished =
        all.oldest < all.newest && pki_ca_oldest(a->ca) < all.newest;
    if (st == ST_OK && (!is_unfinished || exposed ||
                        strcmp(all.hash, pki_ca_hash(a->ca)) != 0)) {
        st = make_ca(a, op, all.newest + 1);
    }
    fields_set_number(&op->response, "generation", pki_ca_generation(a->ca));
    return st;
}

struct pending_machines {
    int64_t generation;
    struct buf machines, trusting;
};

static void note_pending(void *arg, const char *id, const struct buf *record)
{
    struct pending_machines *p = arg;
    if (fields_number(record, "generation") < p->generation) {
        buf_printf(&p->machines, " %s (%s)", fields_get(record, "name"), id);
    } else if (fields_number(record, "oldest") < p->generation &&
               !fields_has(record, "oldest", "")) {
        buf_printf(&p->trusting, " %s (%s)", fields_get(record, "name"), id);
    }
}

/* Sets the fields "machines" and "clients" to the machines and users whose
 * certificates are from an older CA than `generation`. Sets "trusting" to the
 * members that use the new CA, but still trust an older one. */
static enum status list_pending(struct agent *a, int64_t generation,
                                struct buf *to)
{
    struct buf ids = {0}, record = {0}, clients = {0};
    struct pending_machines pending = {.generation = generation};
    enum status st =
        registry_visit(a->registry, RECORD_MACHINE, note_pending, &pending);
    if (st == ST_OK) {
        st = registry_list(a->registry, RECORD_CLIENT, &ids);
    }
    registry_each (user, &ids) {
        if (registry_get(a->registry, "", user, &record, NULL) ==
            ST_NOT_FOUND) {
            continue;
        }
        if (st == ST_OK) {
            st = registry_get(a->registry, RECORD_CLIENT, user, &record, NULL);
        }
        if (fields_number(&record, "generation") < generation &&
            fields_number(&record, "expires") > pki_now_s()) {
            buf_printf(&clients, " %s", user);
        }
    }
    fields_set(to, "machines", buf_text(&pending.machines));
    fields_set(to, "trusting", buf_text(&pending.trusting));
    fields_set(to, "clients", buf_text(&clients));
    struct buf *const all[] = {&ids, &record, &pending.machines,
                               &pending.trusting, &clients};
    for (size_t i = 0; i < count_of(all); i++) {
        buf_fini(all[i]);
    }
    return st;
}

/* Deletes the records of the old CAs, and of client certificates from them. */
static enum status retire(struct agent *a, int64_t generation)
{
    static const char *const prefixes[] = {RECORD_CLIENT, RECORD_CA};
    scoped_buf ids = {0}, record = {0};
    enum status st = ST_OK;
    for (size_t i = 0; st == ST_OK && i < count_of(prefixes); i++) {
        st = registry_list(a->registry, prefixes[i], &ids);
        registry_each (id, &ids) {
            if (st == ST_OK) {
                st = registry_get(a->registry, prefixes[i], id, &record, NULL);
            }
            if (st == ST_OK &&
                fields_number(&record, "generation") < generation) {
                st = registry_delete(a->registry, prefixes[i], id);
            }
            st = st == ST_NOT_FOUND ? ST_OK : st; /* purged meanwhile */
        }
    }
    return st;
}

enum status operation_rotate_finish(struct agent *a, struct operation *op)
{
    const int64_t generation = fields_number(&op->request, "generation");
    bool exposed = false;
    enum status st = is_exposed(a, generation, &exposed);
    if (st == ST_OK && (exposed || generation != pki_ca_generation(a->ca))) {
        return fault_set(
            &op->why, ST_INVALID, "%s",
            exposed ? "the CA rotation cannot finish: a member was removed "
                      "during the rotation, and may still have a copy of the "
                      "new CA's private key. Run 'keelfs ca rotate' again"
                    : "the CA rotation cannot finish, because a newer rotation "
                      "has been started: run 'keelfs ca rotate' again");
    }
    if (st == ST_OK) {
        st = list_pending(a, generation, &op->response);
    }
    bool retires = fields_has(&op->request, "force", "true");
    if (st == ST_OK && !retires && fields_has(&op->response, "machines", "") &&
        fields_has(&op->response, "clients", "")) {
        st = old_clients_find(a);
        fields_set(&op->response, "connected", a->old_clients);
        retires = a->old_clients[0] == '\0';
    }
    if (st == ST_OK && retires) {
        st = retire(a, generation);
        fields_set(&op->response, "retired", "true");
    }
    return st;
}
