#include "cmd/service/unit_status.h"

#include <stdlib.h>

#include "admin/deploy/records.h"
#include "lib/base/text.h"
#include "lib/base/time_units.h"

/* An election, or a switch to another member, takes less. */
#define PATIENCE_NS (5 * SECOND_NS)

/* Replaces the text if the command cannot use the cluster. */
static void describe_outage(struct unit_status *s, const char *error,
                            struct buf *text)
{
    const char *cause;
    const enum client_reach reach = client_reach(s->client, &cause);
    const int64_t now_ns = loop_now_ns();
    if (reach == CLIENT_CONNECTED && error[0] == '\0') {
        s->worked_ns = now_ns;
        return;
    }
    const bool has_worked = s->worked_ns != 0;
    const bool may_pass = has_worked || reach == CLIENT_CONNECTING;
    const int64_t since_ns = has_worked ? s->worked_ns : s->began_ns;
    if (may_pass && now_ns - since_ns < PATIENCE_NS) {
        return;
    }
    buf_clear(text);
    if (reach == CLIENT_CONNECTED) {
        buf_printf(text, UNIT_FAILING "%s", error);
    } else {
        buf_printf(text, UNIT_UNREACHABLE "%s",
                   reach == CLIENT_NO_QUORUM ? "its member has no leader"
                   : cause[0] == '\0'        ? "no member has responded"
                                             : cause);
    }
}

void unit_status_update(struct unit_status *s)
{
    scoped_buf text = {0};
    char line[1024] = "STATUS=";
    const size_t start = strlen(line);
    if (s->timer == NULL) {
        return;
    }
    loop_timer_at(s->timer, loop_now_ns() + SECOND_NS);
    describe_outage(s, s->describe(s, &text), &text);
    /* A second line would be a command to systemd, which also ignores a text
     * that is not UTF-8. */
    buf_resize(&text, strcspn(buf_text(&text), "\n"));
    record_printable(buf_bytes(&text), line + start, sizeof line - start);
    if (!bytes_equal(buf_bytes(&text), buf_bytes(&s->shown)) &&
        notify_with_fd(line, -1)) {
        buf_clear(&s->shown);
        buf_append(&s->shown, buf_bytes(&text));
    }
}

static void on_timer(void *arg)
{
    unit_status_update(arg);
}

void unit_status_start(struct unit_status *s, struct loop *loop,
                       const struct client *client)
{
    if (getenv("NOTIFY_SOCKET") != NULL) {
        s->client = client;
        s->began_ns = loop_now_ns();
        s->timer = loop_timer_new(loop, on_timer, s);
        loop_timer_at(s->timer, s->began_ns + SECOND_NS / 4);
    }
}

void unit_status_stop(struct unit_status *s)
{
    loop_timer_free(s->timer);
    s->timer = NULL;
    buf_fini(&s->shown);
}
