/* Decides when control frames overtake the backlog of a message connection.
 *
 * Without a backlog they do not, because one connection needs fewer system
 * calls. Nor do they overtake a backlog that is choked, which means that it has
 * moved at less than 2.5 Mbit/s for 5 s. Heartbeats would otherwise keep a
 * leader in office that cannot deliver its entries, as on a path that loses
 * every large packet. */
#ifndef LIB_NET_PEER_PEER_FLOW_H
#define LIB_NET_PEER_PEER_FLOW_H

#include <stddef.h>
#include <stdint.h>

struct peer_flow {
    /* When the backlog was last cleared, or last moved fast enough; 0: never
     * connected. */
    int64_t flowed_ns;
    uint64_t delivered; /* since then */
    size_t backlog;     /* at the last measurement */
    bool has_large;     /* a large frame was queued since that measurement */
};

/* Forgets how slowly the backlog has moved. */
void peer_flow_restart(struct peer_flow *f, int64_t now_ns);
/* A new connection begins without a backlog, but that proves nothing. */
void peer_flow_reconnect(struct peer_flow *f, int64_t now_ns);
void peer_flow_queue(struct peer_flow *f, size_t frame_size);
/* `delivered` has the bytes that were acknowledged since the last call. */
void peer_flow_measure(struct peer_flow *f, uint64_t delivered, size_t backlog,
                       int64_t now_ns);

bool peer_flow_has_backlog(const struct peer_flow *f);
bool peer_flow_is_choked(const struct peer_flow *f, int64_t now_ns);

#endif
