/* Where a user of the store has any permission: what he can walk to.  The
 * roles are asked for when they are needed, once for each change of them. */
#ifndef FS_CORE_ACCESS_PERMISSIONS_H
#define FS_CORE_ACCESS_PERMISSIONS_H

#include "lib/kv/auth.h"

struct fs_call;
struct fs_span;
struct fs_roles_question;

struct fs_permissions {
    struct fs_roles_question *question; /* NULL: none is under way */
    struct list waiters;                /* calls, for its answer */
    enum status status;                 /* of the last one */
    uint64_t revision;                  /* of the roles; 0: none are known */
    struct fs_span *spans;
    size_t spans_count;
};

void fs_permissions_init(struct fs_permissions *p);
/* Those of that revision: the call waits for them, and goes on with `next`; or
 * has ended, since they cannot be had. */
void fs_permissions_await(struct fs_permissions *p, struct auth *auth,
                          struct bytes user, uint64_t revision,
                          struct fs_call *c, void (*next)(struct fs_call *c));
bool fs_permissions_touch(const struct fs_permissions *p,
                          const struct kv_keys *keys);
/* An answer that is still to come is for nobody. */
void fs_permissions_end(struct fs_permissions *p);
void fs_permissions_fini(struct fs_permissions *p);

#endif
