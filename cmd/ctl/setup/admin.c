/* The administrator's commands for tokens, machines and the CA. */

#include "cmd/ctl/setup/admin.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/print.h"
#include "cmd/ctl/result.h"
#include "cmd/ctl/session.h"
#include "cmd/ctl/setup/machine.h"
#include "cmd/ctl/setup/status.h"
#include "lib/base/text.h"

/* How long to retry a busy member, as during an election. */
#define BUSY_NS      INT64_C(15000000000)
#define SERVICES_MAX 16
#define PREFIXES_MAX 8

const struct buf *admin_request(const char *operation,
                                const struct buf *request)
{
    static struct buf response;
    const int64_t until_ns = loop_now_ns() + BUSY_NS;
    struct machine m;
    struct fault why;
    enum status st;
    machine_open(&m);
    while ((st = machine_request(&m, operation, request, &response, &why)) ==
               ST_BUSY &&
           loop_now_ns() < until_ns) {
        machine_sleep_ms(RETRY_MS);
    }
    if (st == ST_IO) {
        ctl_fail(CTL_BAD_CONNECTION, "%s; is this member's server running?",
                 why.text);
    }
    if (st == ST_INVALID && strncmp(why.text, "unknown operation", 17) == 0) {
        ctl_fail(CTL_ERROR,
                 "this member's server runs an earlier release, which lacks "
                 "this feature: upgrade and restart it, or use another member");
    }
    machine_check(st, &why);
    return &response;
}

void admin_expect_arguments(const struct args *a, size_t count)
{
    if (a->words_count != count) {
        ctl_fail(CTL_BAD_ARGS, "usage: keelfs %s %s", a->command->name,
                 a->command->words);
    }
}

const char *admin_read_services(const struct args *a, const char *flag,
                                struct buf *to)
{
    const char *service;
    for (size_t i = 0; (service = args_item(a, flag, i)) != NULL; i++) {
        if (!pki_is_name(service) || i == SERVICES_MAX) {
            ctl_fail(CTL_BAD_ARGS,
                     "--%s takes the name of one service, and can be given at "
                     "most %d times",
                     flag, SERVICES_MAX);
        }
        buf_printf(to, "%s%s", i > 0 ? "," : "", service);
    }
    return fields_text(to);
}

const char *admin_read_prefixes(const struct args *a, struct buf *to)
{
    const char *prefix;
    for (size_t i = 0; (prefix = args_item(a, "prefix", i)) != NULL; i++) {
        if (!pki_is_prefix(prefix) || i == PREFIXES_MAX) {
            ctl_fail(CTL_BAD_ARGS,
                     "--prefix must end with a slash, must not contain a "
                     "comma, a quote or a control character, and can be given "
                     "at most %d times",
                     PREFIXES_MAX);
        }
        buf_printf(to, "%s%s", i > 0 ? "," : "", prefix);
    }
    return fields_text(to);
}

/* Returns a copy of the list, whose lines have columns separated by ", ". No
 * column contains that separator or a newline. */
static char *fetch_list(const struct args *a, const char *operation)
{
    admin_expect_arguments(a, 0);
    return strdup(
        fields_get(admin_request(operation, &(struct buf){0}), "text"));
}

/* Removes and returns the text up to the separator, or all of it. */
static char *take(char **text, const char *separator)
{
    char *part = *text, *end = strstr(part, separator);
    *text = end != NULL ? end + strlen(separator) : part + strlen(part);
    if (end != NULL) {
        *end = '\0';
    }
    return part;
}

/* --- the `token` commands --- */

const struct ctl_flag ctl_token_create_flags[] = {
    {"ttl", 0, CTL_TIME, "24h",
     "Make the join token expire after this duration"},
    {"mount-only", 0, CTL_BOOL, "false",
     "Create a join token for a mount-only machine, which mounts the cluster's "
     "keys without becoming a member"},
    {"prefix", 0, CTL_TEXT, "",
     "Allow the machine that joins with this token to mount only the keys with "
     "this prefix; requires --mount-only"},
    {"read-only", 0, CTL_BOOL, "false",
     "Allow the machine that joins with this token to read keys but not to "
     "write them; requires --mount-only"},
    {"agent", 0, CTL_LIST, "",
     "Allow the machine that joins with this token to read this service's "
     "releases and to write its own report, for 'keelfs agent'; may be "
     "repeated. Without --mount-only, the token allows nothing else"},
    {0},
};

/* Adds the services named by --agent to a request for a join token. A machine
 * that runs agents needs a mount, because keelfs-mount.service renews its
 * certificate. So without --mount-only, the request also asks for a read-only
 * mount of the first service's keys. */
static void describe_agents(const struct args *a, struct buf *request)
{
    struct buf list = {0}, prefix = {0};
    fields_set(request, "agents", admin_read_services(a, "agent", &list));
    if (list.size > 0 && !args_bool(a, "mount-only")) {
        buf_printf(&prefix, "/deploy/%s/", args_item(a, "agent", 0));
        fields_set(request, "kind", "read-only mount");
        fields_set(request, "prefix", fields_text(&prefix));
    }
    buf_fini(&list);
    buf_fini(&prefix);
}

int ctl_token_create(const struct args *a)
{
    const char *prefix = args_text(a, "prefix");
    const bool is_read_only = args_bool(a, "read-only");
    const bool mounts = args_bool(a, "mount-only");
    struct pki_token token = pki_token_new(!mounts && !args_given(a, "agent"));
    struct buf request = {0}, text = {0};
    char hash[PKI_HASH_SIZE];
    admin_expect_arguments(a, 0);
    if (!mounts && (args_given(a, "prefix") || is_read_only)) {
        ctl_fail(CTL_BAD_ARGS, "--prefix and --read-only need --mount-only");
    }
    if (args_ms(a, "ttl") < 1000) {
        ctl_fail(CTL_BAD_ARGS, "--ttl must be at least 1s");
    }
    machine_check_prefix(a);
    pki_hash(bytes_of(token.secret), hash);
    fields_set(&request, "token", token.id);
    fields_set(&request, "hash", hash);
    fields_set_number(&request, "expires",
                      pki_now_s() + args_ms(a, "ttl") / 1000);
    fields_set(&request, "kind",
               token.is_member ? "member"
               : is_read_only  ? "read-only mount"
                               : "mount");
    fields_set(&request, "prefix",
               token.is_member || prefix[0] != '\0' ? prefix : "/");
    describe_agents(a, &request);
    const struct buf *r = admin_request("token-create", &request);
    (void)snprintf(token.ca_hash, sizeof token.ca_hash, "%s",
                   fields_get(r, "hash"));
    pki_token_write(&token, &text);
    (void)fprintf(stderr, "On the new machine, run: keelfs join %s%s TOKEN\n",
                  token.is_member ? "" : "--mount-only ",
                  fields_get(r, "address"));
    result_text("token", fields_text(&text));
    result_text("id", token.id);
    result_text("address", fields_get(r, "address"));
    result_number("expires", fields_number(&request, "expires"));
    if (!result_is_wanted()) {
        (void)puts(fields_text(&text));
    }
    buf_fini(&request);
    buf_fini(&text);
    return 0;
}

/* The line is "ID, KIND[ of PREFIX][, agent for LIST], expires TIME". */
static void add_token(char *line)
{
    struct tm expires = {0};
    char *token = take(&line, ", expires ");
    result_open_object(NULL);
    result_text("id", take(&token, ", "));
    char *kind = take(&token, ", agent for ");
    result_text("kind", take(&kind, " of "));
    result_text("prefix", kind);
    result_words("agents", token);
    if (strptime(line, "%Y-%m-%d %H:%M:%S", &expires) != NULL) {
        result_number("expires", timegm(&expires));
    }
    result_close();
}

int ctl_token_list(const struct args *a)
{
    char *list = fetch_list(a, "token-list");
    if (!result_is_wanted()) {
        print_text(bytes_of(list));
    }
    result_open_array("tokens");
    for (char *rest = list; *rest != '\0';) {
        add_token(take(&rest, "\n"));
    }
    free(list);
    return 0;
}

int ctl_token_revoke(const struct args *a)
{
    struct buf request = {0};
    struct pki_token token;
    admin_expect_arguments(a, 1);
    const char *id =
        pki_token_parse(bytes_of(a->words[0]), &token) ? token.id : a->words[0];
    if (!pki_is_id(id)) {
        ctl_fail(CTL_BAD_ARGS, "the argument must be a join token or a token's "
                               "ID; 'keelfs token list' shows the IDs");
    }
    fields_set(&request, "token", id);
    (void)admin_request("token-revoke", &request);
    (void)printf("Token %s revoked\n", id);
    result_text("revoked", id);
    buf_fini(&request);
    return 0;
}

/* --- the `machine` commands --- */

/* The line is "ID, NAME, KIND, PEER-URL or PREFIX, CA NUMBER". */
static void show_machine(char *line, const struct overview *o)
{
    const enum machine_state state = status_of_machine(o, line);
    if (!result_is_wanted()) {
        const bool has_problem =
            state != MACHINE_UP && state != MACHINE_UNKNOWN;
        print_text(bytes_of(line));
        (void)printf("%s%s\n", has_problem ? ", " : "",
                     has_problem ? machine_state_text(state) : "");
        return;
    }
    result_open_object(NULL);
    result_text("id", take(&line, ", "));
    result_text("name", take(&line, ", "));
    const char *kind = take(&line, ", ");
    result_text("kind", kind);
    result_text(strcmp(kind, "member") == 0 ? "peer_url" : "prefix",
                take(&line, ", CA "));
    result_number("ca", strtoll(line, NULL, 10));
    result_text("state", machine_state_text(state));
    result_close();
}

int ctl_machine_list(const struct args *a)
{
    char *list = fetch_list(a, "machine-list");
    struct overview o;
    status_collect(a, &o);
    result_open_array("machines");
    for (char *rest = list; *rest != '\0';) {
        show_machine(take(&rest, "\n"), &o);
    }
    overview_fini(&o);
    free(list);
    return 0;
}

int ctl_machine_remove(const struct args *a)
{
    struct buf request = {0};
    admin_expect_arguments(a, 1);
    fields_set(&request, "machine", a->words[0]);
    const struct buf *r = admin_request("machine-remove", &request);
    result_text("removed", a->words[0]);
    result_text("kind", fields_get(r, "kind"));
    (void)printf("Machine %s removed\n%s", a->words[0],
                 fields_has(r, "kind", "member")
                     ? "The removed machine had the private key of the "
                       "cluster's CA. If you no longer trust the machine, "
                       "replace the CA with 'keelfs ca rotate'.\n"
                     : "");
    buf_fini(&request);
    return 0;
}

/* --- rotating the CA --- */

const struct ctl_flag ctl_ca_rotate_flags[] = {
    {"timeout", 0, CTL_TIME, "2m",
     "Wait at most this long for all of the cluster's machines to get a "
     "certificate from the new CA"},
    {"force", 0, CTL_BOOL, "false",
     "Make the cluster stop trusting the old CA when --timeout expires, even "
     "if some machines or clients still use certificates from the old CA"},
    {0},
};

/* Repeats the request "rotate-finish" until the response's `field`, a list of
 * machines that are not ready, is empty, or until the timeout expires. */
static const struct buf *wait_for(const struct buf *request, const char *field,
                                  int64_t timeout_ms)
{
    const int64_t until_ns = loop_now_ns() + timeout_ms * 1000000;
    struct buf shown = {0};
    const struct buf *r;
    while (
        !fields_has(r = admin_request("rotate-finish", request), field, "") &&
        loop_now_ns() < until_ns) {
        if (!fields_has(r, field, fields_get(&shown, field))) {
            fields_set(&shown, field, fields_get(r, field));
            (void)fprintf(stderr, "Waiting for%s\n", fields_get(r, field));
        }
        machine_sleep_ms(RETRY_MS);
    }
    buf_fini(&shown);
    return r;
}

static void print_pending(const struct buf *r)
{
    if (!fields_has(r, "machines", "")) {
        (void)printf("Machines that still use the old CA:%s\n",
                     fields_get(r, "machines"));
    }
    if (!fields_has(r, "clients", "")) {
        (void)printf(
            "Users that need a new certificate (keelfs cert issue):%s\n",
            fields_get(r, "clients"));
    }
}

static void add_pending(int64_t generation, const struct buf *r)
{
    /* Each machine is listed as " NAME (ID)". */
    char *list = strdup(fields_get(r, "machines"));
    result_number("ca", generation);
    result_open_array("pending_machines");
    for (char *rest = list; *rest != '\0';) {
        (void)take(&rest, "(");
        result_text(NULL, take(&rest, ")"));
    }
    result_close();
    result_words("pending_users", fields_get(r, "clients"));
    free(list);
}

int ctl_ca_rotate(const struct args *a)
{
    const int64_t timeout_ms = args_ms(a, "timeout");
    struct buf request = {0};
    admin_expect_arguments(a, 0);
    const int64_t generation =
        fields_number(admin_request("rotate-begin", &request), "generation");
    (void)printf("CA %" PRId64 " issues certificates from now on.\n",
                 generation);
    (void)fflush(stdout);
    fields_set_number(&request, "generation", generation);
    const struct buf *r = wait_for(&request, "machines", timeout_ms);
    print_pending(r);
    add_pending(generation, r);
    if (!fields_has(r, "retired", "true") && !args_bool(a, "force")) {
        ctl_fail(CTL_ERROR,
                 "the CA rotation is not finished, because some machines or "
                 "clients still have certificates from the old CA: run this "
                 "command again when they have new certificates, or add "
                 "--force to reject the old certificates");
    }
    fields_set(&request, "force", "true");
    r = wait_for(&request, "trusting", timeout_ms + BUSY_NS / 1000000);
    if (!fields_has(r, "trusting", "")) {
        ctl_fail(CTL_ERROR,
                 "to finish the CA rotation, start or reconnect the following "
                 "members, which are offline and still trust the old CA:%s",
                 fields_get(r, "trusting"));
    }
    (void)printf("The old CA is no longer trusted.\n");
    buf_fini(&request);
    return 0;
}
