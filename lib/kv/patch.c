/* Encodes, checks and applies patches. */

#include "lib/kv/patch.h"

#include "lib/base/must.h"

/* Larger than any value, and small enough that no sum overflows. */
#define NUMBER_MAX (UINT64_C(1) << 40)

void kv_patch_fini(struct kv_patch *p)
{
    buf_fini(&p->ranges);
    buf_fini(&p->fresh);
    *p = (struct kv_patch){.kept = 0};
}

void kv_patch_keep(struct kv_patch *p, uint64_t from, uint64_t size)
{
    must(size > 0);
    must(from >= p->old_end);
    write_varint(&p->ranges, p->fresh.size - p->fresh_end);
    write_varint(&p->ranges, from - p->old_end);
    write_varint(&p->ranges, size);
    p->fresh_end = p->fresh.size;
    p->old_end = from + size;
    p->kept += size;
}

bool kv_patch_next(struct reader *r, struct kv_patch_range *range)
{
    if (r->left.size == 0) {
        return false;
    }
    const uint64_t fresh = read_varint(r);
    const uint64_t skipped = read_varint(r);
    const uint64_t size = read_varint(r);
    r->failed = r->failed || size == 0 || (fresh | skipped | size) > NUMBER_MAX;
    *range = (struct kv_patch_range){fresh, range->from + range->size + skipped,
                                     size};
    return reader_ok(r);
}

bool kv_patch_fits(struct bytes ranges, struct kv_patch_sizes sizes)
{
    struct reader r = reader_of(ranges);
    struct kv_patch_range range = {0};
    uint64_t fresh = 0, kept = 0;
    for (size_t i = 0; i < KV_PATCH_RANGES_MAX && kv_patch_next(&r, &range);
         i++) {
        fresh += range.fresh;
        kept += range.size;
    }
    return reader_done(&r) && kept > 0 && kept == sizes.kept &&
           fresh <= sizes.fresh && range.from + range.size <= sizes.old;
}

void kv_patch_apply(struct bytes ranges, struct bytes old, struct bytes fresh,
                    struct buf *to)
{
    struct reader r = reader_of(ranges);
    struct kv_patch_range range = {0};
    while (kv_patch_next(&r, &range)) {
        must(range.fresh <= fresh.size);
        must(range.from + range.size <= old.size);
        buf_append(to, (struct bytes){fresh.data, (size_t)range.fresh});
        buf_append(to,
                   (struct bytes){old.data + range.from, (size_t)range.size});
        fresh = bytes_after(fresh, (size_t)range.fresh);
    }
    buf_append(to, fresh);
}
