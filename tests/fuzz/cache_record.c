/* The records of a mount's cache: what is decoded keeps its meaning when it is
 * encoded again. */

#include "client/cache/record.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/must.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf encoded = {0};
    struct cache_head head, same_head;
    struct kv_item item, same_item;
    if (cache_read_head((struct bytes){data, size}, &head)) {
        cache_write_head(&encoded, &head);
        must(cache_read_head(buf_bytes(&encoded), &same_head));
        must(bytes_equal(head.owner, same_head.owner) &&
             head.revision == same_head.revision);
    }
    buf_clear(&encoded);
    if (cache_read_item((struct bytes){data, size}, &item)) {
        cache_write_item(&encoded, &item);
        must(cache_read_item(buf_bytes(&encoded), &same_item));
        must(bytes_equal(item.key, same_item.key) &&
             bytes_equal(item.value, same_item.value) &&
             item.mod_revision == same_item.mod_revision);
    }
    buf_fini(&encoded);
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    if (n == 0) {
        cache_write_head(to, &(struct cache_head){.owner = bytes_of("app"),
                                                  .endpoints = bytes_of("a,b"),
                                                  .revision = 7});
    } else if (n == 1) {
        cache_write_item(
            to, &(struct kv_item){.key = bytes_of("/app/f"),
                                  .value = bytes_of("value"),
                                  .value_sum = crc32c(0, bytes_of("value")),
                                  .mod_revision = 7});
    }
    return n < 2;
}
