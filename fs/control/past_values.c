#include "fs/control/past_values.h"

#include <errno.h>

#include "fs/core/shares.h"
#include "lib/base/hash/crc32c.h"

/* Returns the bytes of the result's only item from `offset` on. A store that
 * knows no parts returns the whole value. */
static struct bytes part_of(const struct kv_range_result *r, uint64_t offset)
{
    return offset < r->value_offset
               ? BYTES_NONE
               : fs_slice(r->items[0].value, offset - r->value_offset,
                          SIZE_MAX);
}

static uint64_t hash_of(size_t size, uint32_t sum)
{
    return hash_u64((uint64_t)size << 32 | sum);
}

static struct fs_past_value *find(struct fs *fs, size_t size, uint32_t sum)
{
    for (struct hmap_node *at =
             hmap_first(&fs->vnodes->values, hash_of(size, sum));
         at != NULL; at = hmap_next(at)) {
        struct fs_past_value *v = container_of(at, struct fs_past_value, node);
        if (v->payload->size == size && v->sum == sum) {
            return v;
        }
    }
    return NULL;
}

static struct fs_past_value *add(struct fs *fs, struct fs_held_memory held,
                                 uint32_t sum)
{
    struct fs_past_value *v = xmalloc(sizeof *v);
    *v = (struct fs_past_value){.payload = payload_new((size_t)held.bytes),
                                .sum = sum,
                                .files = 1,
                                .held = held};
    hmap_insert(&fs->vnodes->values, &v->node, hash_of(v->payload->size, sum));
    return v;
}

/* Returns a new reference to a value with this size and sum, which is probably
 * the wanted one, or NULL if the user's share has no room. */
static struct fs_past_value *take(struct fs *fs, uint32_t uid, size_t size,
                                  uint32_t sum, bool may_share)
{
    struct fs_past_value *v = may_share ? find(fs, size, sum) : NULL;
    struct fs_held_memory held = {.bytes = 0};
    if (v != NULL) {
        v->files++;
        return v;
    }
    return fs_memory_hold(fs, uid, size, &held) ? add(fs, held, sum) : NULL;
}

/* Adds a reader's next part. Returns false if the value has other bytes there.
 */
static bool fill(struct fs_past_value *v, size_t offset, struct bytes part)
{
    must(offset <= v->filled && part.size <= v->payload->size - offset);
    const struct bytes known = {v->payload->data + offset, v->filled - offset};
    const size_t both = known.size < part.size ? known.size : part.size;
    if (!bytes_equal(fs_slice(known, 0, both), fs_slice(part, 0, both))) {
        return false;
    }
    if (part.size > both) {
        memcpy(v->payload->data + v->filled, part.data + both,
               part.size - both);
        v->filled += part.size - both;
    }
    return true;
}

int fs_past_fetch_add(struct fs *fs, struct fs_past_fetch *f, uint32_t uid,
                      const struct kv_range_result *r)
{
    if (r->items_count == 0) {
        return ESTALE;
    }
    const struct bytes part = part_of(r, f->offset);
    const size_t size = (size_t)r->items[0].value_size;
    const uint32_t sum = r->items[0].value_sum;
    if (f->value == NULL) {
        f->value = take(fs, uid, size, sum, !f->needs_own_copy);
    }
    if (f->value == NULL) {
        return ENOMEM;
    }
    if (size != f->value->payload->size || sum != f->value->sum) {
        return ESTALE; /* the cluster was restored */
    }
    if (part.size > size - f->offset || (part.size == 0 && size > 0)) {
        return EIO;
    }
    if (fill(f->value, f->offset, part)) {
        f->offset += part.size;
    } else {
        fs_past_fetch_reset(fs, f);
        f->needs_own_copy = true;
    }
    return 0;
}

bool fs_past_fetch_is_done(const struct fs_past_fetch *f)
{
    return f->value != NULL && f->offset == f->value->payload->size;
}

void fs_past_fetch_reset(struct fs *fs, struct fs_past_fetch *f)
{
    fs_past_value_drop(fs, f->value);
    *f = (struct fs_past_fetch){0};
}

struct fs_past_value *fs_past_value_restore(struct fs *fs, struct bytes value)
{
    const uint32_t sum = crc32c(0, value);
    struct fs_past_value *v = find(fs, value.size, sum);
    if (v != NULL && fill(v, 0, value)) {
        v->files++;
        return v;
    }
    fs_share_add(fs, FS_POOL_PAST, 0, (int64_t)value.size);
    v = add(fs, (struct fs_held_memory){.bytes = value.size}, sum);
    must(fill(v, 0, value));
    return v;
}

void fs_past_value_drop(struct fs *fs, struct fs_past_value *v)
{
    if (v != NULL && --v->files == 0) {
        fs_memory_release(fs, &v->held);
        hmap_remove(&fs->vnodes->values, &v->node);
        payload_drop(v->payload);
        free(v);
    }
}
