/* Edits: one that is accepted gives a valid patch and a valid record. */

#include "lib/kv/edit.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of((struct bytes){data, size});
    const struct bytes old = read_sized(&r);
    const struct bytes fresh = read_sized(&r);
    const struct kv_item item = {.attrs = read_sized(&r)};
    struct kv_edit e;
    if (!reader_ok(&r) || !kv_edit_read(r.left, &e)) {
        return 0;
    }
    struct kv_patch p = {0};
    struct buf attrs = {0};
    struct fs_record record;
    if (kv_edit_patch(&e, old.size, fresh, &p) == ST_OK) {
        const struct kv_patch_sizes sizes = {old.size, p.fresh.size, p.kept};
        must(p.kept == 0 || kv_patch_fits(buf_bytes(&p.ranges), sizes));
        must(p.fresh.size <= fresh.size + KV_EDIT_ZEROS_MAX);
        must(p.kept + p.fresh.size >= e.size_min);
        must(p.kept + p.fresh.size <= e.size_max);
    }
    if (kv_edit_attrs(&e, &item, 0, &attrs)) {
        must(fs_record_read(buf_bytes(&attrs), &record));
    }
    kv_patch_fini(&p);
    buf_fini(&attrs);
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    const struct kv_edit e = {
        .flags = KV_EDIT_TRUNCATES,
        .change = {.given = FS_GIVEN_TIMES, .xattrs = bytes_of("\1a\2b")},
        .kept = 8,
        .size_min = 20,
        .spans = bytes_of("\1\2\7\1"),
        .size_max = 1000};
    if (n == 0) {
        write_sized(to, bytes_of("the old value"));
        write_sized(to, bytes_of("new bytes"));
        write_sized(to, bytes_of("\1\2\1\7"));
        kv_edit_write(&e, to);
    }
    return n == 0;
}
