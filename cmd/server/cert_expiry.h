/* Metrics, warnings and log lines for certificates that expire. */
#ifndef CMD_SERVER_CERT_EXPIRY_H
#define CMD_SERVER_CERT_EXPIRY_H

#include "lib/base/time_units.h"
#include "lib/net/loop.h"
#include "lib/net/tls/tls.h"

struct expiry_set {
    struct {
        const char *name; /* the value of the metrics' label `use` */
        struct tls *tls;  /* borrowed; NULL if unused */
    } uses[4];
};

void expiry_metrics(const struct expiry_set *set, struct buf *to);
/* Appends a line for each certificate that has expired or soon will. */
void expiry_warnings(const struct expiry_set *set, struct buf *to);

/* The times between checks. A certificate that lasts a minute is in its warning
 * period for only 12 seconds. But each check starts a thread, which would be
 * much of an idle mount's work. */
#define EXPIRY_MEMBER_CHECK_NS (5 * SECOND_NS)
#define EXPIRY_MOUNT_CHECK_NS  (60 * SECOND_NS)

/* Logs each warning when it appears, and again every day. */
struct expiry_log;
struct expiry_log *expiry_log_new(struct loop *l, struct expiry_set set,
                                  int64_t check_ns);
void expiry_log_free(struct expiry_log *log); /* accepts NULL */

#endif
