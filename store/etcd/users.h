/* Converts users and roles between etcd's buckets and the store's `auth` record
 * (store/FORMAT.md). */
#ifndef STORE_ETCD_USERS_H
#define STORE_ETCD_USERS_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

/* Collects the contents of "auth", "authRoles" and "authUsers". Zero-initialize
 * it. */
struct etcd_users {
    bool enabled;
    uint64_t revision;
    uint64_t roles_count, users_count;
    struct buf roles, users; /* encoded as in the `auth` record */
};
/* These add one row of "authRoles" or "authUsers". They return ST_CORRUPT if
 * the row is malformed. */
enum status etcd_users_add_role(struct etcd_users *u, struct bytes row,
                                struct fault *reterr) MUST_USE;
enum status etcd_users_add_user(struct etcd_users *u, struct bytes row,
                                struct fault *reterr) MUST_USE;
void etcd_users_record(const struct etcd_users *u, struct buf *to);
void etcd_users_fini(struct etcd_users *u);

/* These encode a user or a role as the value of its row. */
struct auth_user;
struct auth_role;
void etcd_user_write(struct buf *to, const struct auth_user *u);
void etcd_role_write(struct buf *to, const struct auth_role *r);

#endif
