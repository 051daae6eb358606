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

/* `oldest` is the generation of the oldest trusted CA. */
static bool trusts_earlier_ca(int64_t oldest, const struct buf *record)
{
    return oldest < fields_number(record, "generation");
}

static bool has_valid_cert(int64_t oldest, const struct buf *record)
{
    return fields_number(record, "expires") > pki_now_s() ||
           (trusts_earlier_ca(oldest, record) &&
            fields_number(record, "earlier") > pki_now_s());
}

bool clients_has_valid_cert(const struct agent *a, const struct buf *record)
{
    return has_valid_cert(pki_ca_oldest(a->ca), record);
}

/* Whether `name` is the record or role of a user that was deleted, and whose
 * certificates have all expired. */
static bool is_obsolete(int64_t oldest, const struct auth_state *all,
                        struct bytes name)
{
    bool exists;
    (void)auth_find_user(all, bytes_after(name, strlen(RECORD_CLIENT)),
                         &exists);
    if (exists) {
        return false;
    }
    const size_t at = auth_find_user(all, name, &exists);
    scoped_buf record = {0};
    buf_append(&record, exists ? all->users[at].secret : BYTES_NONE);
    /* A record of 0.5.0 says nothing about certificates from earlier CAs. */
    const bool is_needed = has_valid_cert(oldest, &record) ||
                           (trusts_earlier_ca(oldest, &record) &&
                            fields_has(&record, "earlier", ""));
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

/* Writes the operation (one byte) and the name for a deletion, if one is due.
 */
static void find_deletion(const struct auth_state *all, int64_t oldest,
                          struct buf *to)
{
    const struct bytes prefix = bytes_of(RECORD_CLIENT);
    bool found;
    for (size_t i = auth_find_role(all, prefix, &found);
         i < all->roles_count && bytes_starts_with(all->roles[i].name, prefix);
         i++) {
        const struct bytes name = all->roles[i].name;
        if (is_obsolete(oldest, all, name) && !is_granted(all, name)) {
            buf_append_byte(to, AUTH_ROLE_DELETE);
            buf_append(to, name);
            return;
        }
    }
    for (size_t i = auth_find_user(all, prefix, &found);
         i < all->users_count && bytes_starts_with(all->users[i].name, prefix);
         i++) {
        const struct bytes name = all->users[i].name;
        if (is_obsolete(oldest, all, name)) {
            buf_append_byte(to, AUTH_USER_DELETE);
            buf_append(to, name);
            return;
        }
    }
}

/* The users are read again before each deletion, because another member may be
 * creating one of them. */
enum status clients_purge(struct agent *a)
{
    scoped_buf found = {0};
    enum status st = ST_OK;
    for (int i = 0; st == ST_OK && i < DELETIONS_MAX; i++) {
        st = registry_inspect(a->registry, find_deletion, pki_ca_oldest(a->ca),
                              &found);
        if (found.size == 0) {
            break;
        }
        const struct bytes name = bytes_after(buf_bytes(&found), 1);
        st = registry_ensure(
            a->registry, &(struct auth_spec){
                             .op = found.data[0], .user = name, .role = name});
    }
    return st;
}
