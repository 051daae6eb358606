#include "fs/control/past_values.h"

#include "fs/control/vnode.h"
#include "fs/core/shares.h"
#include "fs/file/memory.h"
#include "lib/base/hash/crc32c.h"

static uint64_t hash_of(struct bytes value)
{
    return hash_u64((uint64_t)value.size << 32 | crc32c(0, value));
}

static struct fs_past_value *hold_equal(struct fs *fs, uint64_t hash,
                                        struct bytes value)
{
    for (struct hmap_node *at = hmap_first(&fs->vnodes->values, hash);
         at != NULL; at = hmap_next(at)) {
        struct fs_past_value *v = container_of(at, struct fs_past_value, node);
        if (bytes_equal(payload_bytes(v->payload), value)) {
            v->files++;
            return v;
        }
    }
    return NULL;
}

static struct fs_past_value *add(struct fs *fs, uint64_t hash, uint32_t uid,
                                 struct bytes value)
{
    struct fs_past_value *v = xmalloc(sizeof *v);
    *v = (struct fs_past_value){
        .payload = payload_copy_of(value), .files = 1, .uid = uid};
    hmap_insert(&fs->vnodes->values, &v->node, hash);
    fs_share_add(fs, FS_POOL_PAST, uid, (int64_t)value.size);
    return v;
}

struct fs_past_value *fs_past_value_take(struct fs *fs, uint32_t uid,
                                         struct bytes value)
{
    const uint64_t hash = hash_of(value);
    struct fs_past_value *v = hold_equal(fs, hash, value);
    if (v != NULL || !fs_memory_take(fs, uid, value.size)) {
        return v;
    }
    /* Move the bytes to the pool that is counted exactly. */
    fs_share_add(fs, FS_POOL_OPEN, uid, -(int64_t)value.size);
    return add(fs, hash, uid, value);
}

struct fs_past_value *fs_past_value_restore(struct fs *fs, struct bytes value)
{
    const uint64_t hash = hash_of(value);
    struct fs_past_value *v = hold_equal(fs, hash, value);
    return v != NULL ? v : add(fs, hash, 0, value);
}

void fs_past_value_drop(struct fs *fs, struct fs_past_value *v)
{
    if (v != NULL && --v->files == 0) {
        fs_share_add(fs, FS_POOL_PAST, v->uid, -(int64_t)v->payload->size);
        hmap_remove(&fs->vnodes->values, &v->node);
        payload_drop(v->payload);
        free(v);
    }
}
