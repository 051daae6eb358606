/* A member as etcd stores it: JSON, with its ID in hexadecimal as the key. */
#ifndef STORE_ETCD_MEMBER_H
#define STORE_ETCD_MEMBER_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

/* Initialize this struct with zeros. */
struct etcd_member {
    uint64_t id;
    bool is_learner;
    struct buf name, peer_urls, client_urls; /* URLs are joined by ',' */
};
void etcd_member_fini(struct etcd_member *m);

/* Parses the JSON and ignores unknown fields; returns false if it is malformed.
 * *ret must be empty. Call etcd_member_fini() in either case. */
bool etcd_member_read(struct bytes json, struct etcd_member *ret) MUST_USE;
void etcd_member_write(struct buf *to, const struct etcd_member *m);

#endif
