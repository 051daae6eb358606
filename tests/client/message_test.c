/* Answers of a server that lies: read without harm, whatever they hold. */

#include <stdlib.h>

#include "client/message.h"
#include "lib/base/prng.h"
#include "lib/kv/author.h"
#include "lib/proto/extension.h"
#include "tests/support/test.h"

#define ALL_KEYS                                                               \
    {                                                                          \
        {(const uint8_t *)"", 1},                                              \
        {                                                                      \
            (const uint8_t *)"", 1                                             \
        }                                                                      \
    }

static const struct kv_op ops[] = {
    {.type = KV_OP_RANGE, .range = {.keys = ALL_KEYS}},
    {.type = KV_OP_PUT, .put = {.keep_lease = true}},
    {.type = KV_OP_DELETE_RANGE}};
static const struct kv_txn_spec txn = {
    .success = ops, .success_count = 3, .failure = ops, .failure_count = 1};

static void read_all(struct bytes answer)
{
    struct arena a = {0};
    const struct kv_range_spec spec = {.keys = ALL_KEYS};
    struct kv_range_result range;
    struct kv_txn_result result;
    struct message_watch watch;
    struct message_status status;
    struct kv_lease_result lease = {0};
    struct kv_header header;
    struct kv_member *members;
    size_t count;
    /* Each may say yes or no; what is read must be there. */
    if (message_read_range(&a, answer, &spec, &range) == ST_OK) {
        for (size_t i = 0; i < range.items_count; i++) {
            EXPECT(range.items[i].key.size <= answer.size);
        }
    }
    if (message_read_txn(&a, answer, &txn, &result) == ST_OK) {
        EXPECT_INT(result.results_count, result.succeeded ? 3 : 1);
    }
    if (message_read_watch(&a, answer, &watch) == ST_OK) {
        EXPECT(watch.events_count <= answer.size);
    }
    (void)(message_read_status(answer, &status) == ST_OK);
    (void)(message_read_header(answer, &header) == ST_OK);
    (void)(message_read_members(&a, answer, 1, &members, &count) == ST_OK);
    for (int op = KV_LEASE_GRANT; op <= KV_LEASE_LIST; op++) {
        (void)(message_read_lease(&a, answer, (enum kv_lease_op)op, &lease) ==
               ST_OK);
    }
    arena_fini(&a);
}

static void add_kv(struct buf *b, uint32_t field)
{
    const size_t kv = wire_begin(b, field);
    wire_add_text(b, 1, "key");
    wire_add_number(b, 2, 4);
    wire_add_number(b, 3, 5);
    wire_add_text(b, 5, "value");
    wire_end(b, kv);
}

static void add_answer(struct buf *b, struct prng *chance)
{
    const size_t header = wire_begin(b, 1);
    wire_add_number(b, 3, 9);
    wire_end(b, header);
    wire_add_number(b, 2, prng_below(chance, 2));
    for (uint64_t i = prng_below(chance, 5); i > 0; i--) {
        switch (prng_below(chance, 3)) {
        case 0:
            add_kv(b, 2);
            break;
        case 1: {
            const size_t op = wire_begin(b, 3);
            const size_t inside =
                wire_begin(b, 1 + (uint32_t)prng_below(chance, 4));
            add_kv(b, 2);
            wire_end(b, inside);
            wire_end(b, op);
            break;
        }
        default: {
            const size_t event = wire_begin(b, 11);
            add_kv(b, 2);
            add_kv(b, 3);
            wire_end(b, event);
        }
        }
    }
}

TEST(message, mutated_answers_do_no_harm)
{
    struct prng chance;
    struct buf b = {0};
    prng_init(&chance, test_seed());
    for (int turn = 0; turn < 4000; turn++) {
        buf_clear(&b);
        add_answer(&b, &chance);
        for (uint64_t i = prng_below(&chance, 6); i > 0 && b.size > 0; i--) {
            b.data[prng_below(&chance, b.size)] = (uint8_t)prng_next(&chance);
        }
        const size_t size = (size_t)prng_below(&chance, b.size + 1);
        /* At the end of a block, so that a byte too far is seen. */
        uint8_t *copy = malloc(size + 1);
        memcpy(copy, b.data, size);
        read_all((struct bytes){copy, size});
        free(copy);
    }
    buf_fini(&b);
}

/* A nesting deeper than ours must not be sent, nor followed without end. */
TEST(message, transactions_have_a_depth)
{
    struct kv_op op[KV_TXN_DEPTH_MAX + 1];
    struct kv_txn_spec specs[KV_TXN_DEPTH_MAX + 1];
    for (int i = 0; i <= KV_TXN_DEPTH_MAX; i++) {
        op[i] = (struct kv_op){.type = KV_OP_TXN,
                               .txn = i == 0 ? &txn : &specs[i - 1]};
        specs[i] = (struct kv_txn_spec){.success = &op[i], .success_count = 1};
    }
    EXPECT_INT(message_check_txn(&specs[KV_TXN_DEPTH_MAX - 2], 1, true), ST_OK);
    EXPECT_INT(message_check_txn(&specs[KV_TXN_DEPTH_MAX - 1], 1, true),
               ST_TOO_MANY_OPS);
}

/* A load whose page ends with such a key would never advance. */
TEST(message, a_key_outside_the_range_is_an_error)
{
    struct arena a = {0};
    struct buf answer = {0};
    struct kv_range_result result;
    struct kv_range_spec spec = {.keys = {bytes_of("a"), bytes_of("c")}};
    const size_t kv = wire_begin(&answer, 2);
    wire_add_text(&answer, 1, "b");
    wire_end(&answer, kv);
    EXPECT_INT(message_read_range(&a, buf_bytes(&answer), &spec, &result),
               ST_OK);
    spec.keys.key = bytes_of("bb");
    EXPECT_INT(message_read_range(&a, buf_bytes(&answer), &spec, &result),
               ST_IO);
    buf_fini(&answer);
    arena_fini(&a);
}

/* The item of a value's first chunk outlives that response, and its author
 * would point into the response's buffer. */
TEST(message, a_chunk_with_an_unrequested_author_is_an_error)
{
    struct arena a = {0};
    struct buf response = {0};
    struct kv_range_result result;
    struct kv_author author = {.size = 0};
    const struct kv_range_spec spec = {.keys.key = bytes_of("b")};
    const size_t kv = wire_begin(&response, 2);
    wire_add_text(&response, 1, "b");
    wire_end(&response, kv);
    EXPECT_INT(message_read_part(&a, buf_bytes(&response), &spec, &result),
               ST_OK);
    kv_author_add(&author, KV_AUTHOR_USER, bytes_of("alice"));
    extension_add_author(&response,
                         &(struct kv_item){.author = kv_author_bytes(&author)});
    EXPECT_INT(message_read_part(&a, buf_bytes(&response), &spec, &result),
               ST_IO);
    buf_fini(&response);
    arena_fini(&a);
}
