/* .keelfs/txn: a program writes a transaction and reads its response. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/must.h"
#include "tests/fs/rig.h"

static struct rig r;
static uint64_t node, handle;
static uint64_t at; /* the descriptor's offset, as the kernel keeps it */

static int open_txn(uint32_t flags)
{
    struct fuse_entry_out entry;
    at = 0;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, ".keelfs", &entry), 0);
    EXPECT_INT(rig_lookup(&r, entry.nodeid, "txn", &entry), 0);
    node = entry.nodeid;
    return rig_open(&r, node, flags, &handle);
}

static void begin(const char *options)
{
    rig_begin(&r, options);
    (void)fake_put(&r.kv, "/a", "1");
    EXPECT_INT(open_txn(O_RDWR), 0);
}

static void end(void)
{
    EXPECT_INT(rig_release(&r, node, handle), 0);
    rig_end(&r);
}

static int put(const char *text)
{
    const int error = rig_write(&r, node, handle, at, text, 0);
    at += error == 0 ? strlen(text) : 0;
    return error;
}

/* read(2) until its end, as cat(1) does; "errno N" when it fails. */
static const char *get(void)
{
    static char text[4096];
    size_t size = 0;
    struct rig_reply *reply;
    do {
        reply = rig_pread(&r, node, handle, at, 7);
        if (reply->error != 0) {
            (void)snprintf(text, sizeof text, "errno %d", reply->error);
            return text;
        }
        EXPECT(size + reply->size < sizeof text);
        memcpy(text + size, reply->body, reply->size);
        size += reply->size;
        at += reply->size;
    } while (reply->size > 0);
    text[size] = '\0';
    return text;
}

/* A shell, or a language that seeks before it reads, must get the whole
 * response. */
TEST(txn, the_response_is_read_from_the_same_descriptor)
{
    begin("");
    EXPECT_INT(put("value(\"/a\") = \"1\"\n\nput /a 2\nget /a\n\nput /a 3\n\n"),
               0);
    EXPECT_TEXT(get(), "SUCCESS\n\nOK\n\n/a\n2\n");
    EXPECT_TEXT(get(), "");
    at = 0; /* lseek */
    EXPECT_TEXT(get(), "SUCCESS\n\nOK\n\n/a\n2\n");
    EXPECT_TEXT(rig_value(&r, "/a"), "2");
    /* The next one. */
    EXPECT_INT(put("value(\"/a\") = \"1\"\n\nput /a 4\n\ndel /a\n\n"), 0);
    at = 0;
    EXPECT_TEXT(get(), "FAILURE\n\n1\n");
    EXPECT_TEXT(rig_value(&r, "/a"), "-");
    end();
}

/* Half of a transaction would be a different transaction, so it must not
 * run. */
TEST(txn, text_written_in_parts_is_one_transaction_or_none)
{
    begin("");
    static const char text[] =
        "mod(\"/a\") > \"0\"\n\nput /b 1\n\nput /c 1\n\n";
    for (const char *c = text; *c != '\0'; c++) {
        const char one[2] = {*c, '\0'};
        EXPECT_INT(put(one), 0);
        EXPECT_INT(rig_flush(&r, node, handle),
                   0); /* a copy of the descriptor */
        EXPECT_TEXT(rig_value(&r, "/b"), c[1] == '\0' ? "1" : "-");
    }
    EXPECT_INT(put("\n"), 0); /* of the shell's <<< */
    EXPECT_TEXT(get(), "SUCCESS\n\nOK\n");
    EXPECT_INT(put("\n"), 0); /* of the next one */
    EXPECT_INT(put("put /c 1\n\nput"), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/c"), "-");
    EXPECT_INT(open_txn(O_WRONLY | O_TRUNC), 0);
    EXPECT_INT(put("\nput /c 1\n\n\n"), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/c"), "1");
    end();
}

TEST(txn, a_mistake_fails_the_write_and_the_read_and_is_explained)
{
    begin("");
    EXPECT_INT(put("mod(/a) > 0\n\n"), EINVAL);
    /* The rest of the same text does not start a new transaction. */
    EXPECT_INT(put("\nput /b 1\n\n\n"), EINVAL);
    EXPECT_INT(rig_flush(&r, node, handle), EINVAL);
    EXPECT_TEXT(get(), "errno 22");
    EXPECT_TEXT(get(), "malformed comparison: mod(/a) > 0\n");
    EXPECT_TEXT(rig_value(&r, "/b"), "-");
    EXPECT_INT(put("\nput /b 1\n"), 0);
    EXPECT_TEXT(get(), "errno 22");
    EXPECT_TEXT(get(),
                "the transaction is incomplete: each of its three parts "
                "(comparisons, success operations, failure operations) must "
                "end with an empty line, even if the part is empty\n");
    EXPECT_INT(put("\nput /b 1\n\n\n\nput /c 1\n\n\n"), EINVAL);
    EXPECT_TEXT(get(), "errno 22");
    EXPECT_TEXT(rig_value(&r, "/b"), "-");
    /* Errors from the store. */
    EXPECT_INT(put("\nput /b 1 --lease 77\n\n\n"), 0);
    EXPECT_TEXT(get(), "errno 2");
    EXPECT_TEXT(get(), "etcdserver: requested lease not found\n");
    EXPECT_INT(put("\nput /b 1\n\n\n"), 0);
    EXPECT_TEXT(get(), "SUCCESS\n\nOK\n");
    end();
}

TEST(txn, the_size_of_a_transaction_is_limited)
{
    begin("");
    r.kv.status.request_bytes_max = 15;
    EXPECT_INT(put("\nput /b 12345678901234567890\n\n\n"), EFBIG);
    EXPECT_TEXT(get(), "errno 27");
    EXPECT_TEXT(get(), "etcdserver: request is too large\n");
    end();
}

/* A transaction must not bypass a file's mode or the mount's prefix. */
TEST(txn, it_requires_privilege_and_stays_within_the_prefix)
{
    rig_begin(&r, "prefix=/app/");
    r.uid = 5;
    EXPECT_INT(open_txn(O_RDWR), EACCES);
    EXPECT_INT(open_txn(O_RDONLY), EACCES);
    r.uid = 0;
    EXPECT_INT(open_txn(O_RDWR), 0);
    static const char *const outside[] = {
        "\nput /b 1\n\n\n",     "\nget /app\n\n\n",
        "\nget /app/ /b\n\n\n", "\ndel /app/ --from-key\n\n\n",
        "\n\nget /a /app/\n\n", "mod(\"/b\") = \"0\"\n\n\n\n",
    };
    for (size_t i = 0; i < count_of(outside); i++) {
        EXPECT_INT(put(outside[i]), 0);
        EXPECT_TEXT(get(), "errno 13");
        EXPECT_TEXT(get(), "the transaction was refused: one of its keys is "
                           "outside the key prefix that this mount shows\n");
    }
    EXPECT_INT(put("\nput /app/b 1\nget --prefix /app/\n\n\n"), 0);
    EXPECT_TEXT(get(), "SUCCESS\n\nOK\n\n/app/b\n1\n");
    end();
}

TEST(txn, without_a_leader_or_a_right_to_write_it_is_refused_at_once)
{
    rig_begin(&r, "ro");
    EXPECT_INT(open_txn(O_RDWR), EROFS);
    EXPECT_INT(open_txn(O_RDONLY), 0);
    EXPECT_TEXT(get(), "");
    end();
    begin("");
    EXPECT_INT(put("\nput /b 1\n\n\n"), 0);
    rig_lose_leader(&r);
    r.kv.fail = ST_NO_LEADER;
    EXPECT_TEXT(get(), "errno 30");
    EXPECT_TEXT(get(), "etcdserver: no leader\n");
    EXPECT_INT(open_txn(O_RDWR), EROFS);
    rig_end(&r);
}

/* Every read must get a reply, and the transaction must not run twice. */
TEST(txn, all_readers_time_out_if_the_store_does_not_respond)
{
    begin("timeout=2s");
    EXPECT_INT(put("\nput /b 1\n\n\n"), 0);
    r.kv.hold = true;
    const struct fuse_read_in in = {.fh = handle, .offset = at, .size = 100};
    const uint64_t first =
        rig_ask(&r, FUSE_READ, node, &in, sizeof in, NULL, 0);
    const uint64_t second =
        rig_ask(&r, FUSE_READ, node, &in, sizeof in, NULL, 0);
    rig_read(&r);
    EXPECT_INT(put("\n"), EBUSY);
    EXPECT(!rig_reply(&r)->there);
    rig_pass(&r, 2001);
    for (int i = 0; i < 2; i++) {
        const struct rig_reply *reply = rig_reply(&r);
        EXPECT(reply->there);
        EXPECT(reply->unique == first || reply->unique == second);
        EXPECT_INT(reply->error, ETIMEDOUT);
    }
    r.kv.hold = false;
    rig_run(&r);
    EXPECT_TEXT(
        get(),
        "the transaction was interrupted or timed out after it was sent: it "
        "may or may not have been applied; read its keys to find out\n");
    end();
}

TEST(txn, open_files_end_with_the_filesystem)
{
    begin("");
    EXPECT_INT(put("\nput /b 1\n\n\n"), 0);
    r.kv.hold = true;
    const struct fuse_read_in in = {.fh = handle, .offset = at, .size = 100};
    (void)rig_ask(&r, FUSE_READ, node, &in, sizeof in, NULL, 0);
    (void)rig_ask(&r, FUSE_READ, node, &in, sizeof in, NULL, 0);
    rig_read(&r);
    rig_end(&r);
}

/* --- JSON, which the mount parses only to find its end --- */

static struct kv_op json_op;

static enum status read_txn(struct bytes json, struct kv_txn_spec *ret,
                            void **ret_memory, struct fault *reterr)
{
    if (!bytes_equal(json, bytes_of("{\"a\": [\"}\\\"\"]}"))) {
        return fault_set(reterr, ST_INVALID, "another value");
    }
    json_op = (struct kv_op){
        .type = KV_OP_PUT,
        .put = {.key = bytes_of("/json"), .value = bytes_of("1")}};
    *ret = (struct kv_txn_spec){.success = &json_op, .success_count = 1};
    *ret_memory = xmalloc(1);
    return ST_OK;
}

static void write_txn(struct buf *to, const struct kv_header *header,
                      const struct kv_txn_result *result)
{
    char text[64];
    (void)snprintf(text, sizeof text, "{\"revision\":%d,\"count\":%zu}\n",
                   (int)header->revision, result->results_count);
    buf_append(to, bytes_of(text));
}

TEST(txn, a_json_value_is_a_transaction_too)
{
    static const struct fs_host host = {
        .read_txn = read_txn, .free_txn = free, .write_txn = write_txn};
    begin("");
    EXPECT_INT(put("{}"), EOPNOTSUPP);
    EXPECT_TEXT(get(), "errno 95");
    r.fs->options.host = &host;
    EXPECT_INT(put("{\"a\": [\"}\\"), 0);
    EXPECT_INT(put("\"\"]}"), 0);
    EXPECT_INT(put("\n"), 0);
    EXPECT_TEXT(get(), "{\"revision\":3,\"count\":1}\n");
    EXPECT_TEXT(rig_value(&r, "/json"), "1");
    EXPECT_INT(put("{\"b\": 1}"), EINVAL);
    EXPECT_TEXT(get(), "errno 22");
    EXPECT_TEXT(get(), "another value\n");
    EXPECT_INT(put("{\"a\""), 0);
    EXPECT_TEXT(get(), "errno 22");
    EXPECT_TEXT(get(), "the JSON value is incomplete\n");
    EXPECT_INT(put("{\"a\": [\"}\\\"\"]}"), 0); /* never read */
    end();
}
