#include "cmd/server/addresses.h"

#include "lib/base/log.h"
#include "lib/base/text.h"
#include "lib/net/listener.h"

#define REMEDY                                                                 \
    "the member keeps trying; if the address is mistyped, correct the "        \
    "--listen-...-urls setting and restart the member"

static void report(const char *address, const char *why)
{
    if (why != NULL) {
        log_warn("%s; " REMEDY, why);
    } else {
        log_info("now listening on %s", address);
    }
}

static void report_move(const char *address, const char *ip)
{
    log_info("now listening on %s, which has moved to %s", address, ip);
}

void addresses_allow_waiting(struct loop *l, const struct server_options *o)
{
    if (o->mounts_count > 0) {
        listeners_allow_waiting(l, report);
    }
    if (o->pki_dir[0] != '\0') {
        listeners_follow_names(l, report_move);
    }
}

static void add_warning(void *to, const char *why)
{
    buf_printf(to, "warning: %s; " REMEDY "\n", why);
}

static void add_lost_warning(void *to, const char *host)
{
    buf_printf(to,
               "warning: this machine no longer has the address %s, on which "
               "the member listens; restore the address, or give the member a "
               "new one ('keelfs move', or the --listen-...-urls settings)\n",
               host);
}

void addresses_warnings(const struct loop *l, struct buf *to)
{
    listeners_each_waiting(l, add_warning, to);
    listeners_each_lost(l, add_lost_warning, to);
}
