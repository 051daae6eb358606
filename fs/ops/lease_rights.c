/* Checks which local users may renew or revoke a lease, or attach a file to it.
 *
 * Revoking a lease removes its files, and attaching a file to it gives the
 * right to renew it. So a user may do these things only if it can write or
 * remove every file of the lease. Renewing with `touch` needs access only to
 * the touched file. Otherwise one inaccessible file would stop a service from
 * renewing its lease, and all its files would expire. */

#include <errno.h>
#include <unistd.h>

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

/* Returns a directory's attributes, or the defaults if it is not in the
 * store. */
static struct stat directory_attr(const struct fs *fs, struct bytes name)
{
    struct kv_item item;
    struct stat attr;
    if (!kv_peek(fs->kv, name, &item)) {
        item = (struct kv_item){.group = true};
    }
    item.key = name;
    fs_attr_of_item(fs, &item, &attr);
    return attr;
}

static bool may_change(const struct fs_call *c, struct bytes key)
{
    const struct fs *fs = c->fs;
    const struct bytes prefix = buf_bytes(&fs->prefix);
    const bool is_inside = bytes_starts_with(key, prefix);
    if (bytes_starts_with(key, FS_RESERVED) || fs_key_is_marker(key) ||
        (!is_inside && !bytes_equal(prefix, bytes_of("/")))) {
        return false; /* it is not a file of this mount */
    }
    struct stat in, file;
    fs_attr_of(fs, fs->root, &in);
    bool may = fs_attr_allows(&in, &c->who, X_OK);
    if (!is_inside) {
        /* The key has no leading slash, so it appears in the directory %root,
         * which has the default attributes. */
        in = directory_attr(fs, BYTES_NONE);
    }
    for (size_t i = is_inside ? prefix.size : 0; i < key.size && may; i++) {
        if (key.data[i] == '/') {
            in = directory_attr(fs, (struct bytes){key.data, i + 1});
            may = fs_attr_allows(&in, &c->who, X_OK);
        }
    }
    struct kv_item item;
    if (!may || !kv_peek(fs->kv, key, &item)) {
        return false;
    }
    item.key = key;
    fs_attr_of_item(fs, &item, &file);
    return fs_attr_allows(&file, &c->who, W_OK) ||
           (fs_attr_allows(&in, &c->who, W_OK) &&
            ((in.st_mode & S_ISVTX) == 0 || fs_acts_as_owner(&c->who, &in) ||
             fs_acts_as_owner(&c->who, &file)));
}

int fs_lease_refusal(const struct fs_call *c, int ended)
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
              may_change(c, r->keys[i]);
    }
    return may ? 0 : EACCES;
}
