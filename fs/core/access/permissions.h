/* The key ranges in which a user of the store has any permission. They
 * determine which paths the user can look up. They are fetched on demand, once
 * for each revision of the roles. */
#ifndef FS_CORE_ACCESS_PERMISSIONS_H
#define FS_CORE_ACCESS_PERMISSIONS_H

#include "lib/kv/auth.h"

struct fs_call;
struct fs_span;
struct fs_roles_fetch;

struct fs_permissions {
    struct fs_roles_fetch *fetch; /* NULL: none is in flight */
    struct list waiters;          /* calls that wait for `fetch` */
    enum status status;           /* the result of the last fetch */
    uint64_t revision;            /* revision of the roles; 0 if not fetched */
    struct fs_span *spans;
    size_t spans_count;
};

void fs_permissions_init(struct fs_permissions *p);
/* Makes the call wait for the permissions at `revision`, and then continue with
 * `next`. If the last fetch failed, the call fails with that error instead. */
void fs_permissions_await(struct fs_permissions *p, struct auth *auth,
                          struct bytes user, uint64_t revision,
                          struct fs_call *c, void (*next)(struct fs_call *c));
bool fs_permissions_overlap(const struct fs_permissions *p,
                            const struct kv_keys *keys);
/* Detaches the fetch in flight, whose response is then ignored. */
void fs_permissions_detach(struct fs_permissions *p);
void fs_permissions_fini(struct fs_permissions *p);

#endif
