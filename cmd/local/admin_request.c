#include "cmd/local/admin_request.h"

#include <stdio.h>

#include "client/error.h"
#include "cmd/ctl/advice.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/message.h"
#include "cmd/flags/lifetime.h"
#include "cmd/local/local_machine.h"
#include "lib/base/text.h"
#include "lib/net/loop.h"

#define SERVICES_MAX 16
#define PREFIXES_MAX 8

const struct buf *admin_request(const char *operation,
                                const struct buf *request)
{
    static struct buf response;
    const int64_t until_ns = loop_now_ns() + ADMIN_BUSY_NS;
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
        const struct advice_context own = {.endpoints = ENDPOINTS_FROM_MACHINE,
                                           .has_systemd = m.has_systemd};
        const struct advice a = advice_for_connection(&own, why.text);
        ctl_fail(CTL_BAD_CONNECTION, "%s; %s", a.cause, a.fix);
    }
    if (st == ST_INVALID && strncmp(why.text, "unknown operation", 17) == 0) {
        ctl_fail(CTL_ERROR,
                 "this member's server runs an earlier release, which lacks "
                 "this feature: upgrade and restart it, or use another member");
    }
    if (st == ST_BUSY &&
        status_of_text(bytes_of(why.text), st) == ST_NO_LEADER) {
        const struct advice a = advice_for_status(ST_NO_LEADER);
        ctl_fail(CTL_ERROR, "%s; %s", a.cause, a.fix);
    }
    ctl_check(st, &why);
    return &response;
}

void admin_expect_arguments(const struct args *a, size_t count)
{
    if (a->words_count != count) {
        ctl_fail(CTL_BAD_ARGS, "usage: keelfs %s %s", a->command->name,
                 ctl_synopsis(a->command));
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

int64_t admin_read_lifetime_s(const struct args *a, const char *flag)
{
    struct fault why;
    ctl_check(lifetime_check_unit(&a->flags, flag, &why), &why);
    return args_ms(a, flag) / 1000;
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

void admin_add_prefixes(char *list)
{
    result_open_array("other_prefixes");
    while (list[0] != '\0') {
        result_text(NULL, admin_take(&list, ","));
    }
    result_close();
}
