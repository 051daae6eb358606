/* Patches: ranges that fit can be applied, and a patch that is found between
 * two values gives the second. */

#include "lib/kv/patch.h"
#include "lib/base/must.h"
#include "tests/fuzz/fuzz.h"

#define REPEATS 40 /* makes a short input long enough for a match */

static void apply(struct bytes input)
{
    struct reader r = reader_of(input);
    const uint64_t kept = read_varint(&r);
    const struct bytes ranges = read_sized(&r);
    if (kv_patch_fits(ranges,
                      (struct kv_patch_sizes){input.size, r.left.size, kept})) {
        struct buf value = {0};
        kv_patch_apply(ranges, input, r.left, &value);
        must(value.size == kept + r.left.size);
        buf_fini(&value);
    }
}

static void find(struct bytes input)
{
    struct buf old = {0}, value = {0}, got = {0};
    struct kv_patch p = {0};
    for (size_t i = 0; i < REPEATS; i++) {
        const size_t skip = i < input.size && i % 8 == 0 ? input.data[i] : 0;
        buf_append(&old, input);
        buf_append(&value, bytes_after(input, skip % (input.size + 1)));
    }
    if (kv_patch_find(buf_bytes(&old), buf_bytes(&value), &p)) {
        must(kv_patch_fits(
            buf_bytes(&p.ranges),
            (struct kv_patch_sizes){old.size, p.fresh.size, p.kept}));
        kv_patch_apply(buf_bytes(&p.ranges), buf_bytes(&old),
                       buf_bytes(&p.fresh), &got);
        must(bytes_equal(buf_bytes(&got), buf_bytes(&value)));
    }
    kv_patch_fini(&p);
    buf_fini(&old);
    buf_fini(&value);
    buf_fini(&got);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    apply((struct bytes){data, size});
    find((struct bytes){data, size});
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    if (n == 0) {
        write_varint(to, 9);
        write_sized(to, bytes_of("\1\2\3\4\5\6"));
        for (unsigned i = 0; i < 200; i++) {
            write_u8(to, (uint8_t)i);
        }
    }
    return n == 0;
}
