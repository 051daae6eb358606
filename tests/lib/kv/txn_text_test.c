/* The text format of transactions, which `etcdctl txn` and the mount read. */

#include <inttypes.h>
#include <stdio.h>

#include "lib/kv/txn_text.h"
#include "tests/support/test.h"

static struct buf said;

static __attribute__((format(printf, 1, 2))) void say(const char *format, ...)
{
    char text[256];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    buf_append(&said, bytes_of(text));
}

static void say_bytes(struct bytes b)
{
    for (size_t i = 0; i < b.size; i++) {
        say(b.data[i] < ' ' || b.data[i] >= 0x7f ? "\\%02x" : "%c", b.data[i]);
    }
}

static void say_keys(const struct kv_keys *k)
{
    say_bytes(k->key);
    if (k->end.size > 0) {
        say("..");
        say_bytes(k->end);
    }
}

static void say_op(const struct kv_op *op)
{
    if (op->type == KV_OP_RANGE) {
        say("get ");
        say_keys(&op->range.keys);
        say(" limit %" PRId64 " rev %" PRId64 " order %d by %d%s%s%s; ",
            op->range.limit, op->range.revision, op->range.sort_order,
            op->range.sort_target, op->range.keys_only ? " keys" : "",
            op->range.count_only ? " count" : "",
            op->range.serializable ? " here" : "");
    } else if (op->type == KV_OP_PUT) {
        say("put ");
        say_bytes(op->put.key);
        say("=");
        say_bytes(op->put.value);
        say(" lease %" PRIx64 "%s%s%s; ", (uint64_t)op->put.lease,
            op->put.prev_kv ? " prev" : "", op->put.ignore_value ? " kept" : "",
            op->put.ignore_lease ? " stays" : "");
    } else {
        say("del ");
        say_keys(&op->delete_range.keys);
        say("%s; ", op->delete_range.prev_kv ? " prev" : "");
    }
}

/* Returns the parsed transaction as text, or the error and its position. */
static const char *read_all(const char *text)
{
    struct txn_text t = {.part = TXN_COMPARES};
    struct fault fault;
    enum status st = ST_OK;
    buf_clear(&said);
    while (st == ST_OK && *text != '\0') {
        const size_t size = strcspn(text, "\n");
        st = txn_text_line(&t, (struct bytes){(const uint8_t *)text, size},
                           &fault);
        text += size + (text[size] != '\0');
    }
    if (st != ST_OK) {
        say("%d: %s", (int)t.mistake, fault.text);
    } else {
        const struct kv_txn_spec spec = txn_text_spec(&t);
        for (size_t i = 0; i < spec.compares_count; i++) {
            const struct kv_compare *c = &spec.compares[i];
            say("%d ", (int)c->target);
            say_keys(&c->keys);
            say(" %d %" PRId64 "'", (int)c->result, c->number);
            say_bytes(c->value);
            say("'; ");
        }
        say("| ");
        for (size_t i = 0; i < spec.success_count; i++) {
            say_op(&spec.success[i]);
        }
        say("| ");
        for (size_t i = 0; i < spec.failure_count; i++) {
            say_op(&spec.failure[i]);
        }
        say("%s", t.part == TXN_WHOLE ? "" : "...");
    }
    txn_text_fini(&t);
    buf_append_byte(&said, 0);
    return (const char *)said.data;
}

/* Danger: a misparsed transaction makes changes that the user did not
 * intend. */
TEST(txn_text, etcdctls_own_examples_are_read)
{
    EXPECT_TEXT(read_all("mod(\"key1\") > \"0\"\n\n"
                         "put key1 \"overwrote-key1\"\n\n"
                         "put key1 \"created-key1\"\n"
                         "put key2 \"some extra key\"\n\n"),
                "2 key1 1 0''; | put key1=overwrote-key1 lease 0; "
                "| put key1=created-key1 lease 0; "
                "put key2=some extra key lease 0; ");
    EXPECT_TEXT(read_all("value(\"a\") != \"x y\"\nlease(\"a\")=\"7b\"\n"
                         "ver(\"a\") < \"9\"\nc(\"a\") > \"-1\"\n\n\n\n"),
                "3 a 3 0'x y'; 4 a 0 123''; 0 a 2 9''; 1 a 1 -1''; | | ");
    EXPECT_TEXT(read_all(" \t\n\n\n\n\n"), "| | ");
    EXPECT_TEXT(read_all("\nput a b\n"), "| put a=b lease 0; | ...");
}

TEST(txn_text, every_flag_of_get_put_and_del_counts)
{
    EXPECT_TEXT(
        read_all(
            "\nget a/ --prefix --limit 5 --rev=0x10 --order descend "
            "--sort-by=Version --keys-only\n"
            "get --consistency s a b --count-only=true\n"
            "get \"\" --prefix\nget a --from-key\nget '\\ q'\n"
            "put --lease 7b a 'b  c' --prev-kv --ignore-lease=false\n"
            "put a --ignore-value --ignore-lease\n"
            "put -- -a -b\nput \"a\\x00\\n\" \"\\\"\\x00z\\351\"\n\n"
            "del a --prev-kv\ndel a b --range\ndel \"\\xff\" --prefix\n\n"),
        "| get a/..a0 limit 5 rev 16 order 2 by 1 keys; "
        "get a..b limit 0 rev 0 order 0 by 0 count here; "
        "get \\00..\\00 limit 0 rev 0 order 0 by 0; "
        "get a..\\00 limit 0 rev 0 order 0 by 0; "
        "get \\ q limit 0 rev 0 order 0 by 0; "
        "put a=b  c lease 7b prev; put a= lease 0 kept stays; "
        "put -a=-b lease 0; put a\\00\\0a=\"\\00z\\e9 lease 0; "
        "| del a prev; del a..b; del \\ff..\\00; ");
}

/* Danger: the end of a line with many words is silently dropped. */
TEST(txn_text, a_line_may_have_any_number_of_words)
{
    struct buf line = {0};
    buf_append(&line, bytes_of("\nput a b"));
    for (int i = 0; i < 1000; i++) {
        buf_append(&line, bytes_of(" c"));
    }
    buf_append(&line, (struct bytes){(const uint8_t *)" --prev-kv\n\n\n", 14});
    EXPECT_TEXT(read_all((const char *)line.data),
                "| put a=b lease 0 prev; | ");
    buf_fini(&line);
}

TEST(txn_text, what_is_wrong_is_said_as_etcdctl_says_it)
{
    static const char *const cases[][2] = {
        {"bogus\n", "0: malformed comparison: bogus"},
        {"foo(\"a\") > \"0\"\n", "0: malformed comparison: foo(\"a\") > \"0\" "
                                 "(unknown target foo)"},
        {"mod(\"a\") > \"x\"\n",
         "0: invalid txn compare request: mod(\"a\") > \"x\""},
        {"mod(\"a\") > 1\n", "0: malformed comparison: mod(\"a\") > 1"},
        {"mod(\"a\" > \"1\"\n", "0: malformed comparison: mod(\"a\" > \"1\""},
        {"\nfrob a\n", "0: invalid txn request: frob a"},
        {"\nget a --lease 1\n", "0: invalid txn request: get a --lease 1"},
        {"\nget a --limit\n", "0: invalid txn request: get a --limit"},
        {"\nget a --limit x\n", "0: invalid txn request: get a --limit x"},
        {"\nput a -b\n", "0: invalid txn request: put a -b"},
        {"\nput a\n", "1: put command needs 1 argument and input from stdin or "
                      "2 arguments"},
        {"\nput a b --ignore-value\n",
         "1: put command needs only 1 argument when 'ignore-value' is set"},
        {"\nput a b --lease zz\n",
         "1: bad lease ID (strconv.ParseInt: parsing \"zz\": invalid syntax), "
         "expecting ID in Hex"},
        {"\nget\n", "1: get command needs one argument as key and an optional "
                    "argument as range_end"},
        {"\ndel a b --prefix\n",
         "1: too many arguments, only accept one argument when `--prefix` or "
         "`--from-key` is set"},
        {"\nget a --order up\n", "2: bad sort order up"},
        {"\nget a --consistency x\n", "2: unknown consistency flag \"x\""},
        {"\n\n\nput a b\n",
         "0: unexpected text after the transaction: put a b"},
    };
    for (size_t i = 0; i < count_of(cases); i++) {
        EXPECT_TEXT(read_all(cases[i][0]), cases[i][1]);
    }
    struct txn_text t = {.part = TXN_SUCCESS};
    struct fault fault;
    EXPECT_INT(txn_text_line(&t, (struct bytes){(const uint8_t *)"get a\0b", 7},
                             &fault),
               ST_INVALID);
    txn_text_fini(&t);
}

TEST(txn_text, results_are_said_as_etcdctl_says_them)
{
    const struct kv_item items[] = {
        {.key = bytes_of("a"), .value = bytes_of("1")},
        {.key = bytes_of("b"), .value = BYTES_NONE}};
    const struct kv_op_result results[] = {
        {.type = KV_OP_PUT},
        {.type = KV_OP_PUT, .put = {.prev = &items[0]}},
        {.type = KV_OP_RANGE, .range = {.items = items, .items_count = 2}},
        {.type = KV_OP_RANGE},
        {.type = KV_OP_DELETE_RANGE, .delete_range = {.deleted = 7}},
        {.type = KV_OP_DELETE_RANGE,
         .delete_range = {.deleted = 2, .prevs = items}}};
    buf_clear(&said);
    txn_text_result(&said, &(struct kv_txn_result){.succeeded = true,
                                                   .results = results,
                                                   .results_count = 6});
    txn_text_result(&said, &(struct kv_txn_result){.succeeded = false});
    buf_append_byte(&said, 0);
    EXPECT_TEXT(
        (const char *)said.data,
        "SUCCESS\n\nOK\n\nOK\na\n1\n\na\n1\nb\n\n\n\n7\n\n2\na\n1\nb\n\n"
        "FAILURE\n");
    buf_fini(&said);
}
