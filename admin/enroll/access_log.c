#include "admin/enroll/access_log.h"

#include <stdio.h>

#include "lib/base/comma_list.h"
#include "lib/base/log_access.h"

/* Machines send these regularly. A renewal counts if it gets a certificate. */
static bool is_poll(const struct operation *op)
{
    return comma_list_has(
               "ca,status,report,locate,old-clients,renew,connect-back,absent",
               op->name, strlen(op->name)) &&
           fields_get(&op->response, PKI_CERT)[0] == '\0';
}

/* `keelfs ca rotate` repeats this request until the old CA can be retired. */
static bool is_waiting(const struct operation *op)
{
    return strcmp(op->name, "rotate-finish") == 0 &&
           !fields_has(&op->response, "retired", "true");
}

static void add_targets(struct buf *to, const struct buf *request)
{
    static const char *const names[][2] = {
        {"user", "target_user"}, {"machine", "machine"},
        {"name", "name"},        {"kind", "kind"},
        {"prefix", "prefix"},    {"prefixes", "prefixes"},
        {"deploys", "deploys"},  {"agents", "agents"}};
    const char *token = fields_get(request, "token");
    const char *id = token[0] != '\0' ? token : fields_get(request, "id");
    access_log_text(to, "id", bytes_of(pki_is_id(id) ? id : ""));
    for (size_t i = 0; i < count_of(names); i++) {
        access_log_text(to, names[i][1],
                        bytes_of(fields_get(request, names[i][0])));
    }
}

static const char *result_of(const struct operation *op, enum status st)
{
    /* An error without a text comes from the store, after any step. */
    const bool is_unknown = st == ST_TIMEOUT || st == ST_STOPPED ||
                            (op->why.text[0] == '\0' && st != ST_TOO_MANY);
    return st == ST_OK       ? "ok"
           : st == ST_DENIED ? "denied"
           : is_unknown      ? "unknown"
                             : "failed";
}

void operation_record(const struct operation *op, enum status st,
                      const char *address, const char *local_user)
{
    char call[sizeof "Enroll/" + sizeof op->name], user[RECORD_NAME_SIZE] = "";
    scoped_buf fields = {0};
    if (!access_log_is_on || op->name[0] == '\0' ||
        strcmp(op->name, "heartbeat") == 0 || (st == ST_OK && is_waiting(op)) ||
        (is_poll(op) && st != ST_DENIED && st != ST_MEMBER_NOT_FOUND)) {
        return;
    }
    const char *id = fields_get(&op->request, "id");
    if (st != ST_DENIED && op->key[0] != '\0' && pki_is_id(id) &&
        strcmp(op->name, "join") != 0 &&
        fields_has(&op->machine, "key", op->key)) {
        (void)record_name(RECORD_MACHINE, id, user);
    }
    (void)snprintf(call, sizeof call, "Enroll/%s", op->name);
    access_log_text(&fields, "user",
                    bytes_of(local_user != NULL ? local_user : user));
    access_log_text(&fields, "address", bytes_of(address));
    access_log_text(&fields, "call", bytes_of(call));
    add_targets(&fields, &op->request);
    (void)access_log_write(
        &(struct access_record){.fields = buf_bytes(&fields),
                                .result = result_of(op, st),
                                .error = st != ST_OK ? status_text(st) : NULL,
                                .took_ns = loop_now_ns() - op->received_ns});
}
