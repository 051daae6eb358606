/* Keeps the values of leased files, so that opening such a file again neither
 * waits for a read from the store nor copies the value. A value is freed with
 * its file's pin. */

#include "fs/cache/state.h"
#include "lib/base/payload.h"

#define VALUES_BYTES_MAX ((size_t)32 << 20)

void fs_pin_drop_value(struct fs_pin *p)
{
    p->cache->values_bytes -= payload_bytes(p->value).size;
    payload_drop(p->value);
    p->value = NULL;
}

void fs_cache_keep_value(const struct fs_node *n, struct payload *value,
                         int64_t revision)
{
    struct fs_pin *p = n->cache->pin;
    /* With user= or usermap=, the store must authorize every read. */
    if (value == NULL || !fs_pin_is_leased(p) || p->cache->fs->users != NULL) {
        return;
    }
    fs_pin_drop_value(p);
    if (p->cache->values_bytes + value->size <= VALUES_BYTES_MAX) {
        p->cache->values_bytes += value->size;
        p->value = payload_hold(value);
        p->value_revision = revision;
    }
}

struct payload *fs_cache_value(const struct fs_node *n, struct kv_item *ret)
{
    struct fs_pin *p = n->cache->pin;
    if (!fs_pin_is_leased(p) || p->value == NULL) {
        return NULL;
    }
    /* The value may be from an earlier lease, and the lease's clock stops while
     * the machine is suspended. So the store must confirm that its applied
     * state is current for this key, and that it has the value's revision. */
    struct kv *kv = p->cache->fs->kv;
    const struct kv_change change = {{.key = fs_node_key(n)}, true, true};
    const bool is_current = kv_cache_until(kv, &p->cache->kv, &change) != 0 &&
                            kv_peek(kv, change.keys.key, ret) &&
                            ret->mod_revision == p->value_revision;
    return is_current ? p->value : NULL;
}
