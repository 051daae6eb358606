#include "lib/net/liveness.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

/* As in etcd, the first keepalive probe is sent after 30 idle seconds. */
#define IDLE_S           30
#define PROBE_INTERVAL_S 10
#define PROBES_MAX       127 /* the kernel's limit for TCP_KEEPCNT */

static void set_option(int fd, int level, int name, int value)
{
    /* TCP options fail on a unix socket, which does not need them. */
    (void)setsockopt(fd, level, name, &value, sizeof value);
}

void liveness_init(struct liveness *l, int fd, int64_t timeout_ms)
{
    const int64_t probes = (timeout_ms - 1) / 1000 / PROBE_INTERVAL_S + 1;
    *l = (struct liveness){.fd = fd, .timeout_ms = timeout_ms};
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, IDLE_S);
    set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, PROBE_INTERVAL_S);
    set_option(fd, IPPROTO_TCP, TCP_KEEPCNT,
               probes < PROBES_MAX ? (int)probes : PROBES_MAX);
}

/* Returns true if data was sent after the last acknowledgement, or if
 * zero-window probes are unanswered.  One lost probe is tolerated, because
 * probes are up to two minutes apart. */
static bool awaits_acknowledgement(const struct tcp_info *info)
{
    return (info->tcpi_unacked > 0 &&
            info->tcpi_last_data_sent < info->tcpi_last_ack_recv) ||
           info->tcpi_probes > 1;
}

bool liveness_check(struct liveness *l, int64_t now_ns)
{
    struct tcp_info info = {0};
    socklen_t size = sizeof info;
    if (l->state == LIVENESS_IDLE ||
        getsockopt(l->fd, IPPROTO_TCP, TCP_INFO, &info, &size) != 0 ||
        (info.tcpi_unacked == 0 && info.tcpi_notsent_bytes == 0)) {
        l->state = LIVENESS_IDLE;
        return true;
    }
    const int64_t waited_ms = (now_ns - l->since_ns) / 1000000;
    if (!awaits_acknowledgement(&info)) {
        l->state = LIVENESS_SENDING;
    } else if (l->state == LIVENESS_SENDING ||
               info.tcpi_last_ack_recv < waited_ms) {
        l->state = LIVENESS_WAITING;
        l->since_ns = now_ns;
    } else if (waited_ms >= l->timeout_ms) {
        const struct linger reset = {.l_onoff = 1};
        /* Make close() discard the send queue. If this call fails, the kernel
         * discards the queue later. */
        (void)setsockopt(l->fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
        return false;
    }
    return true;
}
