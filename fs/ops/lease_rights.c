/* Checks which local users may renew or revoke a lease, or attach a file to it.
 *
 * Revoking a lease removes its files, so it needs the right to remove them all.
 * Renewing it needs the right to write or remove each of them, and so does
 * attaching a file, which gives the right to renew it. Renewing with `touch`
 * needs access only to the touched file. Otherwise one inaccessible file would
 * stop a service from renewing its lease, and all its files would expire. */

#include <errno.h>
#include <unistd.h>

#include "fs/core/access/reach.h"
#include "fs/core/attr.h"
#include "fs/core/path.h"
#include "fs/core/target.h"
#include "fs/ops/lease.h"

bool fs_lease_asks_keys(struct fs_call *c, int64_t id)
{
    const struct fs_asker *who = &c->who;
    if ((who->uid != 0 && who->uid == geteuid()) ||
        fs_is_capable(who, CAP_DAC_OVERRIDE, NULL)) {
        return false;
    }
    fs_call_lease(c, KV_LEASE_TTL, id)->with_keys = true;
    return true;
}

static bool may_use(const struct fs_call *c, struct bytes key,
                    enum fs_lease_use use)
{
    const struct fs *fs = c->fs;
    const struct bytes prefix = buf_bytes(&fs->prefix);
    if (bytes_starts_with(key, FS_RESERVED) || fs_key_is_marker(key) ||
        (!bytes_starts_with(key, prefix) &&
         !bytes_equal(prefix, bytes_of("/")))) {
        return false; /* it is not a file of this mount */
    }
    struct kv_item item;
    if (!fs_may_reach(c, key) || !kv_peek(fs->kv, key, &item)) {
        return false;
    }
    struct stat file;
    item.key = key;
    fs_attr_of_item(fs, &item, &file);
    return (use == FS_LEASE_RENEWS && fs_attr_allows(&file, &c->who, W_OK)) ||
           fs_removal_refusal(c, key, &file) == 0;
}

int fs_lease_refusal(const struct fs_call *c, enum fs_lease_use use, int ended)
{
    const struct kv_lease_result *r = &c->lease.result;
    if (r->ttl_s < 0) {
        return ended;
    }
    bool may =
        !r->for_locks && (r->keys_count > 0 ||
                          fs_may_indirectly(c->fs, c->fs->root, &c->who, W_OK));
    for (size_t i = 0; i < r->keys_count && may; i++) {
        /* Permission for the call's own file was already checked, perhaps when
         * it was opened. */
        may = (c->node != NULL &&
               bytes_equal(r->keys[i], fs_node_key(c->node))) ||
              may_use(c, r->keys[i], use);
    }
    return may ? 0 : EACCES;
}
