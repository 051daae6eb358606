/* Users of the store on a mount (the options user= and usermap=): in whose name
 * the store is asked.
 *
 * What a request of the kernel asks is asked in its caller's name, and the
 * store judges.  Questions for names alone (there is one, and what stat shows)
 * are judged here, by the store's rules: who may do anything to a key walks to
 * it, and who may read all of a directory lists it.  What the mount needs for
 * itself has no name.
 */
#ifndef FS_CORE_ACCESS_USERS_H
#define FS_CORE_ACCESS_USERS_H

#include "fs/core/attr.h"
#include "lib/kv/auth.h"

struct fs_call;

/* fs->users; NULL where the options name none.  ST_INVALID: the map, or there
 * is no store whose users they could be. */
enum status fs_users_begin(struct fs *fs, struct fault *reterr) MUST_USE;
/* Answers of the store that are still to come are for nobody. */
void fs_users_end(struct fs *fs);
void fs_users_free(struct fs *fs);

/* Before the store is asked: sets the caller of the question.  False: the call
 * has ended with EACCES, or waits and asks again. */
bool fs_users_judge(struct fs_call *c, struct kv_call *question);
/* For what goes out later, and has no call: the same by a local user's uid.
 * *ret and the result live as long as the request may take. */
const struct kv_caller *fs_users_caller(struct fs *fs, uint32_t uid,
                                        struct kv_caller *ret);

/* Whether the store would let them do that to all of the keys now. */
bool fs_users_may(const struct fs_asker *who, enum auth_access access,
                  const struct kv_keys *keys);
bool fs_users_may_list(const struct fs_asker *who, struct bytes directory);
/* As fs_may() for what the store says of the node's key: reading and writing a
 * file, listing a directory. */
bool fs_users_may_use(const struct fs_node *n, const struct fs_asker *who,
                      int want);

/* Whether they lack a permission for a part of it; fs_refused() says which. */
bool fs_users_lack(struct fs *fs, const struct kv_caller *caller,
                   const struct kv_txn_spec *txn);

#endif
