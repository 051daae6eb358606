/* Detects that the machine at the other end of a TCP connection has vanished.
 *
 * TCP_USER_TIMEOUT is not used, because Linux also applies it to a peer that
 * acknowledges every probe but has a full receive buffer.  Such a peer is
 * alive, and keeps its connection for as long as it pauses.
 */
#ifndef LIB_NET_LIVENESS_H
#define LIB_NET_LIVENESS_H

#include <stdint.h>

struct liveness {
    int fd;
    enum {
        LIVENESS_IDLE,    /* nothing to send: the kernel's keepalive applies */
        LIVENESS_SENDING, /* the send queue may hold data */
        LIVENESS_WAITING  /* no acknowledgement has come since since_ns */
    } state;
    int64_t since_ns, timeout_ms;
};

/* Turns on the kernel's keepalive.  A unix socket always counts as alive. */
void liveness_init(struct liveness *l, int fd, int64_t timeout_ms);

static inline void liveness_note_sent(struct liveness *l)
{
    if (l->state == LIVENESS_IDLE) {
        l->state = LIVENESS_SENDING;
    }
}

/* Call it about once a second. Returns false if the peer has acknowledged
 * nothing for timeout_ms. The caller then closes the socket, which discards the
 * send queue. */
bool liveness_check(struct liveness *l, int64_t now_ns);

#endif
