/* `ca rotate` replaces the cluster's CA. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/message.h"
#include "cmd/local/admin_request.h"
#include "cmd/local/local_machine.h"
#include "lib/net/loop.h"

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

/* A large fleet's list changes with every request, so it is cut short. */
static void print_progress(const char *list)
{
    enum { SHOWN_BYTES = 400 };
    const char *end =
        strlen(list) > SHOWN_BYTES ? strchr(list + SHOWN_BYTES, ')') : NULL;
    size_t others = 0;
    for (const char *at = end; at != NULL && *at != '\0'; at++) {
        others += *at == '(';
    }
    if (others > 0) {
        (void)fprintf(stderr, "Waiting for%.*s and %zu more\n",
                      (int)(end + 1 - list), list, others);
    } else {
        (void)fprintf(stderr, "Waiting for%s\n", list);
    }
}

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
            print_progress(fields_get(r, field));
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
    r = wait_for(&request, "trusting", timeout_ms + ADMIN_BUSY_NS / 1000000);
    if (!fields_has(r, "trusting", "")) {
        ctl_fail(CTL_ERROR,
                 "to finish the CA rotation, start or reconnect the following "
                 "members, which are offline and still trust the old CA:%s",
                 fields_get(r, "trusting"));
    }
    (void)printf("The old CA is no longer trusted.\n");
    return 0;
}
