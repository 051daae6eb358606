/* Who this member is: cluster and member ids from the initial configuration.
 *
 * As in etcd the ids follow from what every member is told at its first start,
 * so that members agree without talking: a member's id from its name, its peer
 * URL and the cluster token; the cluster's id from all members' ids. The hash
 * is SHA-free on purpose: ids are names, not secrets.
 */
#ifndef NODE_BOOTSTRAP_IDENTITY_H
#define NODE_BOOTSTRAP_IDENTITY_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/fault.h"

#define IDENTITY_MEMBERS_MAX   64
#define IDENTITY_ADDRESSES_MAX 1024 /* bytes, of one member */
#define IDENTITY_NAME_MAX      1024 /* bytes */

struct identity {
    uint64_t cluster_id;                   /* never 0 */
    uint64_t member_id;                    /* of `name`; never 0 */
    uint64_t voters[IDENTITY_MEMBERS_MAX]; /* ascending */
    size_t voters_count;
    /* Of each voter. */
    char names[IDENTITY_MEMBERS_MAX][IDENTITY_NAME_MAX + 1];
    /* Of each voter, as lib/net/peer/peer.h has them, in the order they were
     * given. */
    char addresses[IDENTITY_MEMBERS_MAX][IDENTITY_ADDRESSES_MAX];
};

/* initial_cluster is "name=url[,name=url…]"; several URLs of one name are one
 * member; a URL is http(s)://host:port or unix(s)://path.  ST_INVALID when it
 * is malformed, has too many members, or does not contain `name`. */
enum status identity_derive(const char *name, const char *token,
                            const char *initial_cluster, struct identity *ret,
                            struct fault *reterr) MUST_USE;

/* "http://host:port,https://host:port,…" as lib/net/peer/peer.h has addresses:
 * without "http://".  ST_INVALID as above. */
enum status identity_strip_urls(const char *urls, char *to, size_t size,
                                struct fault *reterr) MUST_USE;

#endif
