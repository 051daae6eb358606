/* Users and roles between etcd's buckets and the store's record `auth`
 * (docs/internals/FORMATS.md). */
#ifndef STORE_ETCD_USERS_H
#define STORE_ETCD_USERS_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

/* What is read of the three buckets. A zeroed one is empty. */
struct etcd_users {
    bool enabled;
    uint64_t revision;
    uint64_t roles_count, users_count;
    struct buf roles, users; /* as in the record */
};
/* One row each; ST_CORRUPT. */
enum status etcd_users_add_role(struct etcd_users *u, struct bytes row,
                                struct fault *reterr) MUST_USE;
enum status etcd_users_add_user(struct etcd_users *u, struct bytes row,
                                struct fault *reterr) MUST_USE;
void etcd_users_record(const struct etcd_users *u, struct buf *to);
void etcd_users_fini(struct etcd_users *u);

/* The values of a user's and a role's row. */
struct auth_user;
struct auth_role;
void etcd_user_write(struct buf *to, const struct auth_user *u);
void etcd_role_write(struct buf *to, const struct auth_role *r);

#endif
