/* The memory of a server's responses, from when they are built until they are
 * sent (lib-N16).
 *
 * A service asks before it builds a response, and waits if the connection, the
 * client or all clients together hold too much. A client is a user, or else an
 * address. Stalled responses are ended only to let a waiting one proceed. */
#ifndef LIB_NET_GRPC_GRPC_MEMORY_H
#define LIB_NET_GRPC_GRPC_MEMORY_H

#include "lib/base/list.h"
#include "lib/net/grpc/grpc.h"

/* Each class has its own memory, so that lists and events delay no other
 * request. */
enum grpc_class {
    GRPC_SHORT,
    GRPC_PAGES,
    GRPC_LONG,
    GRPC_EVENTS,
    GRPC_OVERHANG, /* events beyond a nearly used window (lib-N17) */
    GRPC_CLASSES
};

/* Any larger response is GRPC_LONG. A page may be twice as large. */
#define GRPC_SHORT_MAX ((size_t)2 << 20)

#define GRPC_MEMORY_SETTING                                                    \
    "the member's memory limit (MemoryMax, or its container's)"

struct grpc_need {
    enum {
        GRPC_NEED_RESPONSE,
        GRPC_NEED_EVENTS,
        GRPC_NEED_PAGE, /* a short list, for which long ones leave no room */
        GRPC_NEED_PART  /* of a response whose size is not known yet */
    } kind;
    size_t bytes;
    bool is_read; /* if its response is ended, the client may repeat the call */
    bool is_root; /* other clients' responses do not delay it */
    bool is_overhang; /* one revision that exceeds the rest of the window */
};

/* Bytes that count for a connection, a client and the server. */
struct grpc_charge {
    struct grpc_session *session;
    struct grpc_account *account; /* NULL while nothing is counted */
    enum grpc_class size_class;
    size_t bytes;
};

/* A service's request for memory. It starts zeroed except for on_room. */
struct grpc_claim {
    /* The wait is over, and the memory is reserved if it is still needed. */
    void (*on_room)(struct grpc_claim *claim);
    /* private */
    enum { GRPC_CLAIM_IDLE, GRPC_CLAIM_WAITING, GRPC_CLAIM_RESERVED } state;
    struct grpc_need need;
    const struct grpc_call *call;
    struct grpc_charge charge;
    struct list link;
    size_t request_bytes, gathered;
};

/* Returns whether the response may be built now. Uses up a reservation. */
bool grpc_claim_try(struct grpc_claim *claim, struct grpc_call *c,
                    struct grpc_need need);
/* After a successful try: keeps the memory for a response that comes later. */
void grpc_claim_reserve(struct grpc_claim *claim);
/* After a failed try: on_room will follow. The caller retains request_bytes
 * meanwhile. Returns false if the client's waiting requests retain too much,
 * which cannot happen with 0. */
bool grpc_claim_wait(struct grpc_claim *claim, size_t request_bytes);
/* After a try: states the size of the parts that the service has gathered. */
void grpc_claim_gather(struct grpc_claim *claim, size_t bytes);
/* Call it once the response is built, and at the latest when the call ends. */
void grpc_claim_release(struct grpc_claim *claim);
/* Announces a response that cannot wait. Returns false only if the server is
 * beyond sending_max, and the client beyond its share. */
bool grpc_call_force(struct grpc_call *c, size_t bytes);

#endif
