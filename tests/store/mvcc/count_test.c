/* Counts of ranges that span many pages, in an intact and in a damaged file. */

#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "store/backend/page_guard.h"
#include "store/internal.h"
#include "tests/store/rig.h"

#define KEYS      1500u
#define REVISIONS 120
#define KEY_MAX   600

/* Keys sort like their numbers. They contain zeros, and some are too long for
 * LMDB. Neighbours have one size, so a flipped bit can turn one into another.
 */
static struct bytes key_of(unsigned i, uint8_t *to)
{
    memset(to, 0, KEY_MAX);
    (void)snprintf((char *)to, KEY_MAX, "/%02u/%04u", i / 100, i);
    return (struct bytes){to, i % 197 == 0 ? KEY_MAX : 8 + i / 100 % 3};
}

static struct kv_op put_of(unsigned i, uint8_t *key)
{
    static const uint8_t value[3000];
    return (struct kv_op){
        .type = KV_OP_PUT,
        .put = {.key = key_of(i, key),
                .value = {value, i % 41 == 0 ? sizeof value : 100}}};
}

/* Puts or deletes 100 keys in one revision. */
static void change(struct rig *r, struct prng *prng, bool *live)
{
    static uint8_t keys[100][KEY_MAX];
    struct kv_op ops[100];
    const unsigned first = (unsigned)prng_below(prng, KEYS);
    const unsigned stride = 1 + (unsigned)prng_below(prng, KEYS / 100);
    for (unsigned n = 0; n < count_of(ops); n++) {
        const unsigned i = (first + n * stride) % KEYS;
        live[i] = n == 0 || prng_below(prng, 4) != 0;
        ops[n] = live[i] ? put_of(i, keys[n])
                         : (struct kv_op){.type = KV_OP_DELETE_RANGE,
                                          .delete_range.keys.key =
                                              key_of(i, keys[n])};
    }
    const struct kv_txn_spec txn = {.success = ops,
                                    .success_count = count_of(ops)};
    EXPECT_INT(rig_txn(r, &txn), ST_OK);
}

/* Adds up the slices. Returns -1 if the store reports damage. */
static int64_t count_of_range(struct rig *r, struct kv_range_spec spec)
{
    int64_t count = 0;
    store_results_clear(r->results);
    store_revive_view(r->store);
    while (spec.keys.key.size > 0) {
        struct kv_range_result got;
        const enum status st =
            store_range(r->store, &spec, r->results, &got, &r->fault);
        if (st != ST_OK) {
            EXPECT_INT(st, ST_CORRUPT);
            return -1;
        }
        count += got.count;
        spec.keys.key = got.next;
    }
    return count;
}

static void check_random_range(struct rig *r, struct prng *prng,
                               int64_t revision, const bool *live)
{
    uint8_t key[KEY_MAX], end[KEY_MAX];
    const unsigned from = (unsigned)prng_below(prng, KEYS / 2);
    const unsigned to = from + 1 + (unsigned)prng_below(prng, KEYS);
    struct kv_range_spec spec = {
        .keys = {key_of(from, key), to < KEYS
                                        ? key_of(to, end)
                                        : (struct bytes){(const void *)"", 1}},
        .revision = revision,
        .limit = (int64_t)prng_below(prng, 3)};
    spec.count_only = spec.limit == 0;
    int64_t expected = 0;
    for (unsigned i = from; i < to && i < KEYS; i++) {
        expected += live[i];
    }
    EXPECT_INT(rig_op(r, &(struct kv_op){.type = KV_OP_RANGE, .range = spec}),
               ST_OK);
    EXPECT_INT(r->outcome.txn->results[0].range.count, expected);
    spec.slice_keys = (uint32_t)prng_below(prng, 200);
    EXPECT_INT(count_of_range(r, spec), expected);
}

TEST(count, is_exact_at_every_revision_and_stage_of_a_flush)
{
    static bool live[REVISIONS][KEYS];
    struct rig r;
    struct prng prng;
    struct store_flush *flush = NULL;
    int64_t oldest = 1;
    prng_init(&prng, 1);
    rig_begin(&r);
    for (int64_t newest = 2; newest < REVISIONS; newest++) {
        memcpy(live[newest], live[newest - 1], sizeof live[0]);
        change(&r, &prng, live[newest]);
        rig_deliver(&r);
        if (newest == 100) {
            oldest = 95;
            EXPECT_INT(rig_compact(&r, oldest), ST_OK);
        }
        if (newest % 10 == 3) {
            flush = store_flush_begin(r.store);
            EXPECT_INT(store_flush_run(flush, &r.fault), ST_OK);
        } else if (newest % 10 == 6) {
            EXPECT_INT(store_flush_end(r.store, flush, &r.fault), ST_OK);
        }
        for (int64_t back = 1; back <= 128; back *= 2) {
            const int64_t at =
                newest - back < oldest ? oldest : newest - back + 1;
            check_random_range(&r, &prng, at, live[at]);
        }
    }
    rig_end(&r);
}

static void report_fault(int number)
{
    (void)page_guard_fault(NULL);
    (void)signal(number, SIG_DFL);
}

/* Flips a bit in every byte of a leaf, and every bit of its header and node
 * table. One range ends in that leaf, and two cross it. */
TEST(count, is_exact_or_refused_after_damage)
{
    struct rig r;
    uint8_t key[KEY_MAX], end[KEY_MAX];
    rig_begin(&r);
    for (unsigned i = 0; i < 200; i++) {
        const struct kv_op op = put_of(i, key);
        EXPECT_INT(rig_op(&r, &op), ST_OK);
    }
    const struct kv_op cut = {
        .type = KV_OP_DELETE_RANGE,
        .delete_range.keys = {key_of(118, key), key_of(121, end)}};
    rig_flush(&r);
    EXPECT_INT(rig_op(&r, &cut), ST_OK);
    rig_flush(&r);

    const struct kv_keys all = {bytes_of("/"), bytes_of("0")};
    const struct kv_range_spec specs[] = {
        {.keys = all, .count_only = true},
        {.keys = all, .count_only = true, .revision = 201},
        {.keys = {all.key, key_of(124, end)}, .limit = 1}};
    const int64_t expected[] = {197, 200, 121};

    const struct view *view = &r.store->view;
    struct row row;
    bool found;
    EXPECT_INT(tree_get(&view->trees[TREE_CURRENT], specs[2].keys.end, &found,
                        &row, &r.fault),
               ST_OK);
    const size_t size = view->map.page_size;
    const size_t leaf = (size_t)(row.head.data - view->map.base) / size * size;
    char path[600];
    (void)snprintf(path, sizeof path, "%s/data.mdb", r.path);
    const int fd = open(path, O_RDWR | O_CLOEXEC);
    struct sigaction segv, bus;
    const struct sigaction act = {.sa_handler = report_fault,
                                  .sa_flags = SA_NODEFER};
    must(sigaction(SIGSEGV, &act, &segv) == 0);
    must(sigaction(SIGBUS, &act, &bus) == 0);
    unsigned refused = 0, exact = 0;
    for (size_t bit = 0; bit < 8 * size; bit += bit / 8 < 80 ? 1 : 7) {
        const off_t at = (off_t)(leaf + bit / 8);
        const uint8_t good = view->map.base[at];
        const uint8_t bad = good ^ (uint8_t)(1u << bit % 8);
        must(pwrite(fd, &bad, 1, at) == 1);
        for (size_t i = 0; i < count_of(specs); i++) {
            const int64_t count = count_of_range(&r, specs[i]);
            EXPECT(count == -1 || count == expected[i]);
            refused += count == -1;
            exact += count != -1;
        }
        must(pwrite(fd, &good, 1, at) == 1);
    }
    /* An I/O error arrives as a fault, too. */
    void *page = (void *)(uintptr_t)(view->map.base + leaf);
    if ((long)size == sysconf(_SC_PAGESIZE)) {
        must(mprotect(page, size, PROT_NONE) == 0);
        for (size_t i = 0; i < count_of(specs); i++) {
            EXPECT_INT(count_of_range(&r, specs[i]), -1);
        }
        must(mprotect(page, size, PROT_READ) == 0);
    }
    must(sigaction(SIGSEGV, &segv, NULL) == 0);
    must(sigaction(SIGBUS, &bus, NULL) == 0);
    EXPECT(refused > 500 && exact > refused);
    (void)close(fd);
    rig_end(&r);
}
