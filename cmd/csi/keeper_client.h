/* Keeps the keeper's copy of one set of descriptors current. It reconnects for
 * as long as it lives, and sends the set to every new keeper. */
#ifndef CMD_CSI_KEEPER_CLIENT_H
#define CMD_CSI_KEEPER_CLIENT_H

#include "cmd/csi/descriptors.h"
#include "lib/net/loop.h"

struct keeper_client;

/* The pointers are borrowed for the client's life. */
struct keeper_client_options {
    const struct sockaddr_un *address;
    const char *owner;
    struct descriptors *set;
    int64_t timeout_ns; /* for a keeper that accepts but does not respond */
    /* Called on the loop when the fetch or the leave has ended, even if there
     * was no keeper. It may free the client. */
    void (*on_done)(void *arg);
    void *arg;
};

/* Begins to fetch the previous supervisor's descriptors into the empty set. */
struct keeper_client *keeper_client_new(struct loop *loop,
                                        const struct keeper_client_options *o);
/* These two may be called only after the fetch. keeper_client_leave() sends the
 * set for the last time, and waits until a keeper has acknowledged it. */
void keeper_client_update(struct keeper_client *c);
void keeper_client_leave(struct keeper_client *c);
void keeper_client_free(struct keeper_client *c);

#endif
