/* Owners by name.
 *
 * An account is stored as its name ID (lib/kv/accounts.h) or as a number. The
 * nearest directory with the attribute FS_OWNERS_NAME (the *mark*) decides, or
 * else the cluster's setting. A mount shows a name ID
 * as that account's local ID wherever it finds one, and unchanged if the
 * machine lacks the account. Records hold stored IDs, and `struct stat` and
 * `struct fs_asker` hold local ones. */
#ifndef FS_CORE_ACCESS_OWNERS_H
#define FS_CORE_ACCESS_OWNERS_H

#include "fs/core/call.h"
#include "lib/kv/accounts.h"

void fs_owners_init(struct fs *fs);
/* Reads the accounts, before the mount serves its first request. */
void fs_owners_start(struct fs *fs);
/* Keeps the owners in the kernel's cache current. Call it in each iteration of
 * the event loop. */
void fs_owners_follow(struct fs *fs);
void fs_owners_free(struct fs *fs);
bool fs_owners_default_to_names(struct fs *fs);

/* --- reading --- */

uint32_t fs_owner_resolve(const struct fs *fs, enum account_kind kind,
                          uint32_t name_id);
/* Returns the local ID for a stored one. */
static inline uint32_t fs_owner_shown(const struct fs *fs,
                                      enum account_kind kind, uint32_t id)
{
    return is_name_id(id) ? fs_owner_resolve(fs, kind, id) : id;
}
/* Turns the stored IDs in *attr into local ones. Returns true if one of them
 * was a name ID. */
bool fs_owners_show(const struct fs *fs, struct stat *attr);

/* --- writing --- */

/* Precedes a step that may store these local IDs for `key`; 0 stands for an ID
 * that is not set. Returns true if the call has failed, or waits for the
 * accounts and then continues with `next`. */
bool fs_owners_wait(struct fs_call *c, struct bytes key, uint32_t uid,
                    uint32_t gid, fs_step *next);
/* The same for a step that may create c->target. */
bool fs_owners_wait_to_create(struct fs_call *c, fs_step *next);
/* Turns the local IDs that `r` gives into those to store for that key. */
void fs_owners_store(struct fs *fs, struct bytes key, struct fs_record *r);
/* The extended attributes of a new directory in that one. It has the mark too,
 * for mounts whose prefix hides the directories above. */
struct bytes fs_owners_inherited(struct fs *fs, struct bytes key);
/* Whether `n` must be copied to get from one key to the other, because owners
 * are stored differently there. `n` may be NULL. */
bool fs_owners_bar_move(struct fs *fs, const struct fs_node *n,
                        struct bytes from, struct bytes to);

#endif
