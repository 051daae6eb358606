/* Chooses the store user on whose behalf a mount sends each request (the
 * options user= and usermap=).
 *
 * A FUSE request's store requests are sent as its caller's store user, and the
 * store authorizes them. Requests that only read names and attributes are
 * authorized here, from the store's roles: any permission on a key allows
 * looking up its path, and READ on all of a directory allows listing it. The
 * mount's own requests carry no user. */
#ifndef FS_CORE_ACCESS_USERS_H
#define FS_CORE_ACCESS_USERS_H

#include "fs/core/attr.h"
#include "lib/kv/auth.h"

struct fs_call;

/* Sets up fs->users, which stays NULL without the options user= and usermap=.
 * Returns ST_INVALID if the usermap file is invalid, or the store is remote. */
enum status fs_users_begin(struct fs *fs, struct fault *reterr) MUST_USE;
/* Makes the mount ignore responses that are still in flight. */
void fs_users_end(struct fs *fs);
void fs_users_free(struct fs *fs);

/* Sets the caller of a store request before it is sent. Returns false if the
 * request must not be sent now: either the call has failed, or it is resent
 * once the user's roles are fetched. */
bool fs_users_judge(struct fs_call *c, struct kv_call *request);
/* Returns the store caller for the local user `uid`, for a request that is sent
 * after its FUSE call has ended. *ret holds the result, and must outlive the
 * request. */
const struct kv_caller *fs_users_caller(struct fs *fs, uint32_t uid,
                                        struct kv_caller *ret);

/* Whether the store would now grant the caller `access` to all of the keys. */
bool fs_users_may(const struct fs_asker *who, enum auth_access access,
                  const struct kv_keys *keys);
bool fs_users_may_list(const struct fs_asker *who, struct bytes directory);
/* Whether the caller's roles in the store allow reading or writing the file, or
 * listing the directory. fs_may() calls this in addition to checking the
 * mode. */
bool fs_users_may_use(const struct fs_node *n, const struct fs_asker *who,
                      int want);

/* Chooses which hard link of the file is used for store requests: the name with
 * `name_id` or, if the roles of the local user `uid` deny `access` to it, a
 * name that they allow. */
void fs_users_select_name(struct fs *fs, struct fs_node *inode,
                          uint64_t name_id, uint32_t uid,
                          enum auth_access access);

/* Whether any part of the transaction needs a permission that the caller does
 * not have. fs_refused() then reports the missing permission. */
bool fs_users_lack(struct fs *fs, const struct kv_caller *caller,
                   const struct kv_txn_spec *txn);

#endif
