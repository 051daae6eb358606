/* The records of client certificates, and their removal. A certificate names
 * only its user, so a deleted user's record must outlast its certificates: it
 * keeps the name from being reused by accident. */

#include <stdlib.h>

#include "admin/enroll/agent.h"
#include "lib/base/text.h"
#include "store/auth_state.h"

/* A record's time may be this much later than its certificate's. */
#define TOLERANCE_S 5
/* Requests wait during a purge. Each deletion causes another pass. */
#define DELETIONS_MAX 16

static int64_t later(int64_t a_s, int64_t b_s)
{
    return a_s > b_s ? a_s : b_s;
}

void clients_note_issue(int64_t generation, struct operation *op,
                        struct buf *record)
{
    const int64_t lifetime_s = fields_number(&op->request, "lifetime");
    const int64_t end_s = pki_now_s() + lifetime_s;
    int64_t last_s = fields_number(record, "expires");
    int64_t due_s =
        fields_has(record, "due", "") ? last_s : fields_number(record, "due");
    fields_set(&op->response, "previous-lifetime",
               fields_get(record, "lifetime"));
    if (fields_number(record, "generation") != generation) {
        fields_set_number(record, "earlier",
                          later(last_s, fields_number(record, "earlier")));
        last_s = due_s = 0;
    }
    /* A short certificate beside a long one needs no reminder, but one that
     * takes the long one's place does. */
    if (end_s >= due_s || fields_has(&op->request, "replaces", "all") ||
        llabs(fields_number(&op->request, "replaces") - due_s) <= TOLERANCE_S) {
        fields_set_number(record, "due", end_s);
        fields_set_number(record, "lifetime", lifetime_s);
    }
    fields_set_number(record, "generation", generation);
    fields_set_number(record, "expires", later(end_s, last_s));
}

static bool trusts_earlier_ca(const struct agent *a, const struct buf *record)
{
    return pki_ca_oldest(a->ca) < fields_number(record, "generation");
}

bool clients_has_valid_cert(const struct agent *a, const struct buf *record)
{
    return fields_number(record, "expires") > pki_now_s() ||
           (trusts_earlier_ca(a, record) &&
            fields_number(record, "earlier") > pki_now_s());
}

/* Whether `name` is the record or role of a user that was deleted, and whose
 * certificates have all expired. */
static bool is_obsolete(const struct agent *a, const struct auth_state *all,
                        struct bytes name)
{
    bool exists = true;
    if (bytes_starts_with(name, bytes_of(RECORD_CLIENT))) {
        (void)auth_find_user(all, bytes_after(name, strlen(RECORD_CLIENT)),
                             &exists);
    }
    if (exists) {
        return false;
    }
    const size_t at = auth_find_user(all, name, &exists);
    scoped_buf record = {0};
    buf_append(&record, exists ? all->users[at].secret : BYTES_NONE);
    /* A record of 0.5.0 says nothing about certificates from earlier CAs. */
    const bool is_needed =
        clients_has_valid_cert(a, &record) ||
        (trusts_earlier_ca(a, &record) && fields_has(&record, "earlier", ""));
    return !is_needed;
}

static bool is_granted(const struct auth_state *all, struct bytes role)
{
    for (size_t i = 0; i < all->users_count; i++) {
        if (auth_has_role(&all->users[i], role)) {
            return true;
        }
    }
    return false;
}

static bool find_deletion(const struct agent *a, const struct auth_state *all,
                          struct auth_spec *ret)
{
    for (size_t i = 0; i < all->roles_count; i++) {
        const struct bytes name = all->roles[i].name;
        if (is_obsolete(a, all, name) && !is_granted(all, name)) {
            *ret = (struct auth_spec){.op = AUTH_ROLE_DELETE, .role = name};
            return true;
        }
    }
    for (size_t i = 0; i < all->users_count; i++) {
        const struct bytes name = all->users[i].name;
        if (is_obsolete(a, all, name)) {
            *ret = (struct auth_spec){.op = AUTH_USER_DELETE, .user = name};
            return true;
        }
    }
    return false;
}

/* The users are read again before each deletion, because another member may be
 * creating one of them. */
enum status clients_purge(struct agent *a)
{
    scoped_buf encoded = {0};
    enum status st = ST_OK;
    bool is_found = true;
    for (int i = 0; st == ST_OK && is_found && i < DELETIONS_MAX; i++) {
        struct auth_state all;
        struct auth_spec deletion;
        st = registry_copy_auth(a->registry, &encoded);
        is_found = auth_state_read(buf_bytes(&encoded), &all) &&
                   find_deletion(a, &all, &deletion);
        if (is_found) {
            st = registry_ensure(a->registry, &deletion);
        }
        arena_fini(&all.arena);
    }
    return st;
}
