/* The administrator's commands for machines and the CA. */

#include "cmd/ctl/setup/admin_request.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/message.h"
#include "cmd/ctl/print.h"
#include "cmd/ctl/setup/local_machine.h"
#include "cmd/ctl/setup/status.h"
#include "lib/base/text.h"
#include "lib/net/loop.h"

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
    if (st == ST_BUSY && strcmp(why.text, status_text(ST_NO_LEADER)) == 0) {
        ctl_fail(CTL_ERROR,
                 "%s; this command needs a quorum: see 'keelfs status'",
                 why.text);
    }
    ctl_check(st, &why);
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
    return buf_text(to);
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
    return buf_text(to);
}

char *admin_take(char **text, const char *separator)
{
    char *part = *text, *end = strstr(part, separator);
    *text = end != NULL ? end + strlen(separator) : part + strlen(part);
    if (end != NULL) {
        *end = '\0';
    }
    return part;
}

/* --- the `machine` commands --- */

void admin_add_prefixes(char *list)
{
    result_open_array("other_prefixes");
    while (list[0] != '\0') {
        result_text(NULL, admin_take(&list, ","));
    }
    result_close();
}

/* The line is "ID, NAME, KIND, PEER-URL or PREFIX, CA NUMBER". The details are
 * "TOKEN, SILENCE, AGENTS, FURTHER-PREFIXES". */
static void show_machine(char *line, char *details, const struct overview *o)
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
    result_text("id", admin_take(&line, ", "));
    result_text("name", admin_take(&line, ", "));
    const char *kind = admin_take(&line, ", ");
    result_text("kind", kind);
    result_text(strcmp(kind, "member") == 0 ? "peer_url" : "prefix",
                admin_take(&line, ", CA "));
    result_number("ca", strtoll(line, NULL, 10));
    result_text("state", machine_state_text(state));
    result_text("token", admin_take(&details, ", "));
    const char *silence = admin_take(&details, ", ");
    if (silence[0] != '\0') {
        result_number("remove_after", strtoll(silence, NULL, 10));
    }
    result_words("agents", admin_take(&details, ", "));
    admin_add_prefixes(details);
    result_close();
}

int ctl_machine_list(const struct args *a)
{
    admin_expect_arguments(a, 0);
    const struct buf *r = admin_request("machine-list", &(struct buf){0});
    char *list = strdup(fields_get(r, "text"));
    char *details = strdup(fields_get(r, "details")), *more = details;
    struct overview o;
    status_collect(a, &o);
    result_open_array("machines");
    for (char *rest = list; *rest != '\0';) {
        show_machine(admin_take(&rest, "\n"), admin_take(&more, "\n"), &o);
    }
    overview_fini(&o);
    free(details);
    free(list);
    return 0;
}

int ctl_machine_remove(const struct args *a)
{
    scoped_buf request = {0};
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
    return 0;
}

const struct ctl_flag ctl_machine_set_flags[] = {
    {"prefix", 0, CTL_LIST, "",
     "Give the machine the keys with this prefix instead of its present ones; "
     "may be repeated, and the machine mounts the first"},
    {"read-only", 0, CTL_BOOL, "false",
     "Allow the machine only to read its prefixes; --read-only=false allows "
     "writing"},
    {"agent", 0, CTL_LIST, "",
     "Allow 'keelfs agent' for this service instead of the present ones; may "
     "be repeated"},
    {"no-agents", 0, CTL_BOOL, "false", "Allow 'keelfs agent' for no service"},
    {0},
};

/* The field "sets" lists the fields of the machine's record to replace. */
static void describe_change(const struct args *a, struct buf *request)
{
    scoped_buf sets = {0}, prefixes = {0}, agents = {0};
    if (admin_read_prefixes(a, &prefixes)[0] != '\0') {
        char *rest = (char *)prefixes.data;
        fields_set(request, "prefix", admin_take(&rest, ","));
        fields_set(request, "prefixes", rest);
        buf_puts(&sets, "prefix,prefixes,");
    }
    fields_set(request, "kind",
               args_bool(a, "read-only") ? "read-only mount" : "mount");
    buf_puts(&sets, args_given(a, "read-only") ? "kind," : "");
    fields_set(request, "agents", admin_read_services(a, "agent", &agents));
    if (agents.size > 0 && args_bool(a, "no-agents")) {
        ctl_fail(CTL_BAD_ARGS, "give either --agent or --no-agents");
    }
    buf_puts(&sets,
             agents.size > 0 || args_bool(a, "no-agents") ? "agents" : "");
    fields_set(request, "sets", buf_text(&sets));
}

int ctl_machine_set(const struct args *a)
{
    scoped_buf request = {0};
    admin_expect_arguments(a, 1);
    fields_set(&request, "machine", a->words[0]);
    describe_change(a, &request);
    const struct buf *r = admin_request("machine-set", &request);
    char *others = strdup(fields_get(r, "prefixes"));
    (void)printf("Machine %s: %s of %s%s%s%s%s\n%s", fields_get(r, "name"),
                 fields_get(r, "kind"), fields_get(r, "prefix"),
                 others[0] != '\0' ? ", with access to " : "", others,
                 fields_has(r, "agents", "") ? "" : ", agent for ",
                 fields_get(r, "agents"),
                 fields_number(r, "remounts")
                     ? "Under systemd, the machine remounts by itself. "
                       "Otherwise, restart its mount once its log asks for "
                       "that.\n"
                     : "");
    result_bool("changed", fields_number(r, "changed") != 0);
    result_text("id", fields_get(r, "id"));
    result_text("kind", fields_get(r, "kind"));
    result_text("prefix", fields_get(r, "prefix"));
    result_words("agents", fields_get(r, "agents"));
    admin_add_prefixes(others);
    free(others);
    return 0;
}

/* --- rotating the CA --- */

const struct ctl_flag ctl_ca_rotate_flags[] = {
    {"timeout", 0, CTL_TIME, "2m",
     "Wait at most this long for all of the cluster's machines to get a "
     "certificate from the new CA, and then for connected clients to present "
     "theirs"},
    {"force", 0, CTL_BOOL, "false",
     "Make the cluster stop trusting the old CA when --timeout expires, even "
     "if some machines or clients still use certificates from the old CA"},
    {0},
};

/* Repeats the request "rotate-finish" until the response's `field`, a list of
 * those that are not ready, is empty, or until the timeout expires. */
static const struct buf *wait_for(const struct buf *request, const char *field,
                                  int64_t timeout_ms)
{
    const int64_t until_ns = loop_now_ns() + timeout_ms * 1000000;
    scoped_buf shown = {0};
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
    if (strstr(fields_get(r, "clients"), " k8s.") != NULL) {
        (void)printf("For a user k8s.NAMESPACE.NAME, apply a new Secret "
                     "instead (keelfs secret).\n");
    }
    if (!fields_has(r, "connected", "")) {
        (void)printf(
            "Users that still connect with a certificate from the old CA:%s\n",
            fields_get(r, "connected"));
    }
}

static void add_pending(int64_t generation, const struct buf *r)
{
    /* Each machine is listed as " NAME (ID)". */
    char *list = strdup(fields_get(r, "machines"));
    result_number("ca", generation);
    result_open_array("pending_machines");
    for (char *rest = list; *rest != '\0';) {
        (void)admin_take(&rest, "(");
        result_text(NULL, admin_take(&rest, ")"));
    }
    result_close();
    result_words(
        "pending_users",
        fields_get(r, fields_has(r, "clients", "") ? "connected" : "clients"));
    free(list);
}

int ctl_ca_rotate(const struct args *a)
{
    const int64_t timeout_ms = args_ms(a, "timeout");
    scoped_buf request = {0};
    admin_expect_arguments(a, 0);
    const int64_t generation =
        fields_number(admin_request("rotate-begin", &request), "generation");
    (void)printf("CA %" PRId64 " issues certificates from now on.\n",
                 generation);
    (void)fflush(stdout);
    fields_set_number(&request, "generation", generation);
    const struct buf *r = wait_for(&request, "machines", timeout_ms);
    if (!fields_has(r, "connected", "")) {
        r = wait_for(&request, "connected", timeout_ms);
    }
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
    return 0;
}
