#include "cmd/server/cert_expiry.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "lib/base/clock.h"
#include "lib/base/json.h"
#include "lib/base/log.h"
#include "lib/base/must.h"
#include "lib/base/text.h"
#include "lib/net/tls/tls_expiry.h"

#define REPEAT_NS (SECOND_NS * 24 * 3600)
#define PREFIX    "warning: "
/* Warnings about CAs are limited, because a public bundle may hold many old
 * CAs. */
#define CA_WARNINGS_MAX 16

struct report {
    struct buf *to;
    int64_t now_s;
    const char *use;
    size_t ca_warnings;
};

/* Visits every certificate. Returns false if nothing uses TLS. */
static bool visit_all(const struct expiry_set *set, struct buf *to,
                      void (*visit)(void *arg, const struct tls_expiry *e))
{
    struct report r = {.to = to, .now_s = clock_unix_s()};
    for (size_t i = 0; i < count_of(set->uses); i++) {
        if (set->uses[i].tls != NULL) {
            r.use = set->uses[i].name;
            tls_expiry_each(set->uses[i].tls, visit, &r);
        }
    }
    return r.use != NULL;
}

/* --- metrics --- */

#define TIMESTAMP "keelfs_certificate_expiry_timestamp_seconds"
#define EXPIRING  "keelfs_certificate_expiring"

static void add_sample(const struct report *r, const char *name,
                       const struct tls_expiry *e, int64_t value)
{
    static const char *const kinds[] = {
        [TLS_LEAF] = "leaf", [TLS_CHAIN] = "chain", [TLS_CA] = "ca"};
    buf_printf(r->to, "%s{use=\"%s\",kind=\"%s\",index=\"%d\",subject=\"", name,
               r->use, kinds[e->kind], e->index);
    for (const char *at = e->subject; *at != '\0'; at++) {
        if (*at == '"' || *at == '\\') {
            buf_append_byte(r->to, '\\');
        }
        buf_append_byte(r->to, (uint8_t)*at);
    }
    buf_printf(r->to, "\"} %" PRId64 "\n", value);
}

static void add_timestamp(void *arg, const struct tls_expiry *e)
{
    add_sample(arg, TIMESTAMP, e, e->not_after_s);
}

static void add_expiring(void *arg, const struct tls_expiry *e)
{
    const struct report *r = arg;
    add_sample(r, EXPIRING, e, tls_expiry_is_near(e, r->now_s));
}

void expiry_metrics(const struct expiry_set *set, struct buf *to)
{
    const size_t start = to->size;
    buf_puts(to,
             "# HELP " TIMESTAMP
             " Time at which a TLS certificate that this process uses expires, "
             "in seconds since 1970.\n# TYPE " TIMESTAMP " gauge\n");
    if (!visit_all(set, to, add_timestamp)) {
        to->size = start;
        return;
    }
    buf_puts(to,
             "# HELP " EXPIRING
             " 1 if a TLS certificate that this process uses has expired or is "
             "overdue for renewal, otherwise 0.\n# TYPE " EXPIRING " gauge\n");
    (void)visit_all(set, to, add_expiring);
}

/* --- warnings --- */

static bool contains(const struct buf *lines, struct bytes line)
{
    return lines->size > 0 &&
           memmem(lines->data, lines->size, line.data, line.size) != NULL;
}

static void add_warning(void *arg, const struct tls_expiry *e)
{
    static const char *const kinds[] = {
        [TLS_LEAF] = "", [TLS_CHAIN] = "intermediate ", [TLS_CA] = "CA "};
    struct report *r = arg;
    const time_t not_after = e->not_after_s;
    scoped_buf line = {0};
    struct tm t = {0};
    char date[64];
    if (!tls_expiry_is_near(e, r->now_s) ||
        (e->kind == TLS_CA && r->ca_warnings == CA_WARNINGS_MAX)) {
        return;
    }
    (void)gmtime_r(&not_after, &t);
    (void)strftime(date, sizeof date, "%Y-%m-%d %H:%M:%S UTC", &t);
    buf_printf(&line, PREFIX "the %scertificate '%s' in '%s' %s on %s: %s\n",
               kinds[e->kind], e->subject, e->file,
               e->not_after_s > r->now_s ? "expires" : "expired", date,
               e->kind == TLS_LEAF
                   ? "renew it"
                   : "replace the certificate with a new one, or remove the "
                     "certificate from the file if it is no longer needed");
    /* The warnings also appear in JSON, which needs UTF-8, but a path can hold
     * any bytes. */
    if (!utf8_is_valid(buf_bytes(&line))) {
        for (size_t i = 0; i < line.size; i++) {
            line.data[i] = line.data[i] < 0x80 ? line.data[i] : '?';
        }
    }
    if (!contains(r->to, buf_bytes(&line))) {
        /* Skip duplicates: one certificate file may serve several uses. */
        buf_append(r->to, buf_bytes(&line));
        r->ca_warnings += e->kind == TLS_CA;
    }
}

void expiry_warnings(const struct expiry_set *set, struct buf *to)
{
    (void)visit_all(set, to, add_warning);
}

/* --- logging the warnings --- */

struct expiry_log {
    struct expiry_set set;
    struct loop_timer *timer;
    struct buf logged; /* the warnings at the last check */
    int64_t check_ns, repeat_ns;
};

static void check(void *arg)
{
    struct expiry_log *log = arg;
    struct buf lines = {0};
    const int64_t now_ns = loop_now_ns();
    if (now_ns >= log->repeat_ns) {
        buf_clear(&log->logged);
        log->repeat_ns = now_ns + REPEAT_NS;
    }
    if (visit_all(&log->set, &lines, add_warning)) {
        loop_timer_at(log->timer, now_ns + log->check_ns);
    }
    for (size_t start = 0, at = 0; at < lines.size; at++) {
        if (lines.data[at] != '\n') {
            continue;
        }
        struct bytes line = {lines.data + start, at - start};
        if (bytes_starts_with(line, bytes_of(PREFIX))) {
            line = bytes_after(line, strlen(PREFIX));
        }
        if (!contains(&log->logged, line)) {
            log_warn("%.*s", (int)line.size, (const char *)line.data);
        }
        start = at + 1;
    }
    buf_fini(&log->logged);
    log->logged = lines;
}

struct expiry_log *expiry_log_new(struct loop *l, struct expiry_set set,
                                  int64_t check_ns)
{
    struct expiry_log *log = xcalloc(1, sizeof *log);
    log->set = set;
    log->check_ns = check_ns;
    log->timer = loop_timer_new(l, check, log);
    check(log);
    return log;
}

void expiry_log_free(struct expiry_log *log)
{
    if (log != NULL) {
        loop_timer_free(log->timer);
        buf_fini(&log->logged);
        free(log);
    }
}
