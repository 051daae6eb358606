/* The estimate of the history's size, compared with what compaction frees. */

#include <stdlib.h>

#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "store/budget.h"
#include "tests/store/rig.h"

static void write_files(struct rig *r, struct prng *chance, unsigned count,
                        size_t size)
{
    uint8_t *value = xmalloc(size);
    for (unsigned i = 0; i < count; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "/%u-%zu", i, size);
        prng_fill(chance, value, size);
        const struct kv_op op = {.type = KV_OP_PUT,
                                 .put = {.key = bytes_of(key),
                                         .value = {value, size},
                                         .keep_lease = true}};
        EXPECT_INT(rig_op(r, &op), ST_OK);
    }
    free(value);
    rig_flush(r);
}

static int64_t used_bytes(const struct rig *r)
{
    struct store_stats stats;
    store_stats(r->store, &stats);
    return (int64_t)(stats.used_bytes - stats.memtable_bytes);
}

/* Keys change before, during and after the survey. */
TEST(usage, old_chunks_are_told_from_live_chunks)
{
    struct rig r;
    struct prng chance;
    struct store_history_bytes history;
    unsigned flushes = 0;
    prng_init(&chance, test_seed());
    rig_begin(&r);
    r.format = STORE_FORMAT_MAX;
    write_files(&r, &chance, 500, 3000);
    write_files(&r, &chance, 20, 300000);
    write_files(&r, &chance, 200, 3000);
    r.options.quota_bytes = 16 << 20;
    r.options.sweep_rows_max = 1;
    rig_restart(&r);
    for (; !store_history_bytes(r.store, UINT64_MAX, &history); flushes++) {
        write_files(&r, &chance, 3, 3000);
    }
    EXPECT(flushes > 1);
    write_files(&r, &chance, 5, 300000);
    (void)rig_do(&r, "del /19-300000");
    (void)rig_do(&r, "move /18-300000 /moved");
    rig_flush(&r);
    EXPECT(store_history_bytes(r.store, UINT64_MAX, &history));

    const int64_t before = used_bytes(&r);
    EXPECT_INT(rig_compact(&r, store_revision(r.store)), ST_OK);
    rig_deliver(&r);
    rig_settle(&r);
    const int64_t freed = before - used_bytes(&r);
    EXPECT(freed > 2500000);
    EXPECT(llabs(freed - (int64_t)(history.rows + history.chunks)) <
           before / 100);
    rig_end(&r);
}
