/* A member as etcd writes it down: JSON, under its id in hexadecimal. */
#ifndef STORE_ETCD_MEMBER_H
#define STORE_ETCD_MEMBER_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

/* A zeroed one is empty. */
struct etcd_member {
    uint64_t id;
    bool is_learner;
    struct buf name, peer_urls, client_urls; /* URLs are joined by ',' */
};
void etcd_member_fini(struct etcd_member *m);

/* Takes what it knows; false: it cannot be read. *ret is empty before, and the
 * caller's to finish in any case. */
bool etcd_member_read(struct bytes json, struct etcd_member *ret) MUST_USE;
void etcd_member_write(struct buf *to, const struct etcd_member *m);

#endif
