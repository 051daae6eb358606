/* In a store larger than memory, reads must not block on the disk.
 *
 * Page protection simulates the disk. All mapped pages are protected before
 * each read. A page that the store checks is restored once the read has been
 * suspended. A page that it touches without a check is caught and counted. */

#include <signal.h>
#include <sys/mman.h>

#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "rig.h"
#include "store/internal.h"

#define META_PAGES 2 /* always resident, since every read uses them */

struct pages {
    struct store_memory memory; /* must be the first field */
    uint8_t *base;
    size_t count, size;
    bool there[1 << 14], wanted[1 << 14];
    unsigned surprises;
};

static struct pages pages;

static void give(size_t page)
{
    pages.there[page] = true;
    must(mprotect(pages.base + page * pages.size, pages.size, PROT_READ) == 0);
}

static void touched(int signal_, siginfo_t *info, void *context)
{
    (void)context;
    const uintptr_t at = (uintptr_t)info->si_addr - (uintptr_t)pages.base;
    if (pages.base == NULL || at >= pages.count * pages.size) {
        (void)signal(signal_, SIG_DFL); /* a real segmentation fault */
        return;
    }
    pages.surprises++;
    give(at / pages.size);
}

static bool has(struct store_memory *m, const void *at, uint64_t offset,
                size_t size)
{
    bool all = true;
    (void)m;
    EXPECT((const uint8_t *)at == pages.base + offset);
    for (uint64_t i = offset / pages.size; i * pages.size < offset + size;
         i++) {
        EXPECT(i < pages.count);
        pages.wanted[i] |= !pages.there[i];
        all &= pages.there[i];
    }
    return all;
}

static void take_all_away(const struct rig *r)
{
    const struct view *v = &r->store->view;
    pages.base = (uint8_t *)(uintptr_t)v->map.base;
    pages.size = v->map.page_size;
    pages.count = v->map.pages;
    EXPECT(pages.base != NULL);
    EXPECT(pages.count <= count_of(pages.there));
    must(mprotect(pages.base + META_PAGES * pages.size,
                  (pages.count - META_PAGES) * pages.size, PROT_NONE) == 0);
    memset(pages.there, 0, sizeof pages.there);
    memset(pages.there, true, META_PAGES);
    pages.surprises = 0;
}

static void begin(struct rig *r)
{
    const struct sigaction act = {.sa_sigaction = touched,
                                  .sa_flags = SA_SIGINFO | SA_NODEFER};
    pages = (struct pages){.memory.has = has};
    must(sigaction(SIGSEGV, &act, NULL) == 0);
    rig_begin(r);
}

static void end(struct rig *r)
{
    must(mprotect(pages.base, pages.count * pages.size, PROT_READ) == 0);
    (void)signal(SIGSEGV, SIG_DFL);
    rig_end(r);
}

/* A read transaction reads the list of databases when it first opens each one.
 * That list is resident in practice, because the transaction was just
 * created. */
static void open_trees(struct rig *r)
{
    for (int id = 0; id < TREES_COUNT; id++) {
        struct tree_cursor c;
        EXPECT_INT(tree_cursor_open(&c, &r->store->view.trees[id], &r->fault),
                   ST_OK);
        EXPECT_INT(tree_cursor_seek(&c, BYTES_NONE, &r->fault), ST_OK);
        tree_cursor_close(&c);
    }
}

/* Retries the read until it is no longer suspended. Returns the number of
 * retries. */
static unsigned read_cold(struct rig *r, const struct kv_txn_spec *txn,
                          struct kv_txn_result *ret)
{
    unsigned rounds = 0;
    for (;; rounds++) {
        struct store_stats before, after;
        store_results_clear(r->results);
        store_stats(r->store, &before);
        store_ask_memory(r->store, &pages.memory,
                         rounds < 2 ? 0
                                    : 1u << 2 * (rounds < 7 ? rounds - 1 : 6));
        const enum status st =
            store_read_txn(r->store, txn, r->results, ret, &r->fault);
        store_ask_memory(r->store, NULL, 0);
        if (st != ST_BUSY) {
            EXPECT_INT(st, ST_OK);
            return rounds;
        }
        store_stats(r->store, &after);
        EXPECT_INT(after.counts.ranges, before.counts.ranges);
        bool any = false;
        for (size_t i = 0; i < pages.count; i++) {
            if (pages.wanted[i]) {
                pages.wanted[i] = false;
                give(i);
                any = true;
            }
        }
        EXPECT(any);
        EXPECT(rounds < 100);
    }
}

static void tell(const struct kv_txn_result *got, struct buf *to)
{
    buf_clear(to);
    for (size_t i = 0; i < got->results_count; i++) {
        const struct kv_range_result *range = &got->results[i].range;
        char head[64];
        (void)snprintf(head, sizeof head, "%zu of %lld:", range->items_count,
                       (long long)range->count);
        buf_append(to, bytes_of(head));
        for (size_t j = 0; j < range->items_count; j++) {
            rig_item(to, &range->items[j]);
            buf_append(to, bytes_of("\n"));
        }
    }
}

/* A read with no resident pages gives the normal result, and touches no page
 * that it has not checked. */
static unsigned expect_same(struct rig *r, const struct kv_txn_spec *txn)
{
    struct kv_txn_result got;
    struct buf cold = {0}, warm = {0};
    take_all_away(r);
    const unsigned rounds = read_cold(r, txn, &got);
    EXPECT_INT(pages.surprises, 0);
    tell(&got, &cold);
    store_results_clear(r->results);
    EXPECT_INT(store_read_txn(r->store, txn, r->results, &got, &r->fault),
               ST_OK);
    tell(&got, &warm);
    EXPECT(bytes_equal(buf_bytes(&cold), buf_bytes(&warm)));
    buf_fini(&cold);
    buf_fini(&warm);
    return rounds;
}

/* Values stored inline, in one overflow page, in several, and in chunks. */
static const size_t sizes[] = {0, 10, 900, 2100, 9000, 70000};

static void put_some(struct rig *r, struct prng *prng, unsigned keys)
{
    static uint8_t value[70000];
    prng_fill(prng, value, sizeof value);
    for (unsigned i = 0; i < 400; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "/%u/%u", (unsigned)prng_below(prng, 9),
                       (unsigned)prng_below(prng, keys));
        const size_t size =
            sizes[prng_below(prng, prng_chance(prng, 1, 8) ? 6 : 4)];
        struct store_splice splice = {0};
        const struct kv_op put = {
            .type = KV_OP_PUT,
            .put = {.key = bytes_of(key),
                    .value = {value, size},
                    .splice = size == sizes[5] ? &splice : NULL}};
        const struct kv_op del = {.type = KV_OP_DELETE_RANGE,
                                  .delete_range.keys.key = bytes_of(key)};
        EXPECT_INT(rig_op(r, prng_chance(prng, 1, 9) ? &del : &put), ST_OK);
    }
}

static struct kv_op draw_read(const struct rig *r, struct prng *prng,
                              char key[32], char to[32])
{
    const unsigned directory = (unsigned)prng_below(prng, 10);
    struct kv_range_spec spec = {
        .limit = prng_chance(prng, 1, 2) ? 0 : (int64_t)prng_below(prng, 20),
        .keys_only = prng_chance(prng, 1, 3),
        .count_only = prng_chance(prng, 1, 8),
        .revision = prng_chance(prng, 1, 3)
                        ? 1 + (int64_t)prng_below(
                                  prng, (uint64_t)store_revision(r->store))
                        : 0};
    (void)snprintf(key, 32, "/%u/%u", directory,
                   (unsigned)prng_below(prng, 700));
    spec.keys.key = bytes_of(key);
    if (prng_chance(prng, 1, 2)) {
        (void)snprintf(to, 32, "/%u", directory + 1);
        spec.keys.end = bytes_of(to);
        spec.grouped = prng_chance(prng, 1, 4);
        spec.group_from = prng_chance(prng, 1, 2) ? 1 : 3;
    }
    return (struct kv_op){.type = KV_OP_RANGE, .range = spec};
}

TEST(memory, a_read_touches_no_page_that_it_did_not_ask_for)
{
    struct rig r;
    struct prng prng;
    unsigned most = 0;
    begin(&r);
    prng_init(&prng, 5);
    for (unsigned i = 0; i < 12; i++) {
        put_some(&r, &prng, 500);
        rig_flush(&r);
    }
    put_some(&r, &prng, 500); /* and some in memory */
    open_trees(&r);
    for (unsigned i = 0; i < 600; i++) {
        char text[4][32];
        const struct kv_op ops[] = {draw_read(&r, &prng, text[0], text[1]),
                                    draw_read(&r, &prng, text[2], text[3])};
        const unsigned rounds =
            expect_same(&r, &(struct kv_txn_spec){.success = ops,
                                                  .success_count = 1 + i % 2});
        most = rounds > most ? rounds : most;
    }
    EXPECT(most > 3 && most < 40);
    end(&r);
}

/* Danger: a value that is not resident compares wrongly, and the wrong branch's
 * error is returned. */
TEST(memory, an_error_of_the_wrong_branch_is_no_answer)
{
    static uint8_t value[300000]; /* its last page is checked separately */
    struct rig r;
    const struct kv_op put = {
        .type = KV_OP_PUT,
        .put = {.key = bytes_of("/a"), .value = {value, sizeof value}}};
    const struct kv_compare same = {.keys.key = bytes_of("/a"),
                                    .target = KV_COMPARE_VALUE,
                                    .result = KV_COMPARE_EQUAL,
                                    .value = {value, sizeof value}};
    const struct kv_op good = {.type = KV_OP_RANGE,
                               .range.keys.key = bytes_of("/a")};
    const struct kv_op bad = {
        .type = KV_OP_RANGE,
        .range = {.keys.key = bytes_of("/a"), .revision = 1000}};
    memset(value, 'a', sizeof value);
    begin(&r);
    EXPECT_INT(rig_op(&r, &put), ST_OK);
    rig_flush(&r);
    open_trees(&r);
    EXPECT(expect_same(&r, &(struct kv_txn_spec){.compares = &same,
                                                 .compares_count = 1,
                                                 .success = &good,
                                                 .success_count = 1,
                                                 .failure = &bad,
                                                 .failure_count = 1}) > 1);
    end(&r);
}

/* Danger: a long read starts over for each key that it seeks, which takes
 * quadratic time. */
TEST(memory, a_long_read_reads_ahead_of_its_seeks)
{
    enum { SCANNED = 1200, SOUGHT = 80 };
    static uint8_t value[2100]; /* needs its own page */
    static char keys[SCANNED + SOUGHT][16];
    struct kv_op reads[1 + SOUGHT] = {
        {.type = KV_OP_RANGE, .range.keys = {bytes_of("/a"), bytes_of("/b")}}};
    struct rig r;
    begin(&r);
    for (unsigned i = 0; i < count_of(keys); i++) {
        (void)snprintf(keys[i], sizeof keys[i], "/%c%04u",
                       i < SOUGHT ? '0' : 'a', i);
        const struct kv_op put = {
            .type = KV_OP_PUT,
            .put = {.key = bytes_of(keys[i]), .value = {value, sizeof value}}};
        EXPECT_INT(rig_op(&r, &put), ST_OK);
        if (i < SOUGHT) {
            reads[1 + i] = (struct kv_op){.type = KV_OP_RANGE,
                                          .range.keys.key = put.put.key};
        }
    }
    rig_flush(&r);
    open_trees(&r);
    const struct kv_txn_spec txn = {.success = reads,
                                    .success_count = count_of(reads)};
    EXPECT(expect_same(&r, &txn) < SOUGHT / 2);
    end(&r);
}

/* Danger: a cold count or listing reads every value from the disk. */
TEST(memory, a_scan_does_not_fetch_the_values_that_it_skips)
{
    enum { KEYS = 200 };
    static uint8_t value[60000];
    const struct kv_range_spec specs[] = {
        {.count_only = true}, {.keys_only = true}, {.limit = 1}};
    struct rig r;
    begin(&r);
    for (unsigned i = 0; i < KEYS; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "/%04u", i);
        const struct kv_op put = {
            .type = KV_OP_PUT,
            .put = {.key = bytes_of(key), .value = {value, sizeof value}}};
        EXPECT_INT(rig_op(&r, &put), ST_OK);
    }
    rig_flush(&r);
    open_trees(&r);
    for (size_t i = 0; i < count_of(specs); i++) {
        struct kv_op op = {.type = KV_OP_RANGE, .range = specs[i]};
        op.range.keys = (struct kv_keys){bytes_of("/"), bytes_of("0")};
        (void)expect_same(
            &r, &(struct kv_txn_spec){.success = &op, .success_count = 1});
        unsigned fetched = 0;
        for (size_t page = 0; page < pages.count; page++) {
            fetched += pages.there[page];
        }
        EXPECT(fetched < 3 * KEYS);
    }
    end(&r);
}
