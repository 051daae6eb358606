/* Large values, large revisions and many readers in .keelfs (fs-F75). The rig
 * has no clock, so whatever it does without rig_pass() is one iteration of the
 * event loop for fs/control/work.h. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#include "fs/control/history.h"
#include "fs/control/past_values.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/json.h"
#include "lib/base/text.h"
#include "tests/fs/rig.h"

#define LARGE     ((size_t)9 << 20) /* no log keeps a copy of this */
#define READ_SIZE ((uint32_t)128 << 10)

static struct rig r;

struct log {
    uint64_t node, handle;
    struct buf text;
    size_t lines;
};

static struct log open_log(const char *path)
{
    struct log l = {.node = rig_walk(&r, path)};
    EXPECT_INT(rig_open(&r, l.node, O_RDONLY | O_NONBLOCK, &l.handle), 0);
    return l;
}

static void close_log(struct log *l)
{
    EXPECT_INT(rig_release(&r, l->node, l->handle), 0);
    buf_fini(&l->text);
}

static const struct rig_reply *await_reply(void)
{
    const struct rig_reply *reply;
    rig_run(&r);
    for (int ms = 0; !(reply = rig_reply(&r))->there; ms++) {
        EXPECT(ms < 1000);
        rig_pass(&r, 1);
    }
    return reply;
}

/* Reads once, and returns the errno. */
static int read_some(struct log *l)
{
    const struct fuse_read_in in = {.fh = l->handle,
                                    .offset = l->text.size,
                                    .size = READ_SIZE,
                                    .flags = O_NONBLOCK};
    (void)rig_ask(&r, FUSE_READ, l->node, &in, sizeof in, NULL, 0);
    const struct rig_reply *reply = await_reply();
    buf_append(&l->text, (struct bytes){reply->body, reply->size});
    for (size_t i = 0; i < reply->size; i++) {
        l->lines += reply->body[i] == '\n';
    }
    return reply->error;
}

static void read_lines(struct log *l, size_t count)
{
    for (int refusals = 0; l->lines < count; rig_pass(&r, 1)) {
        const int error = read_some(l);
        EXPECT(error == 0 || (error == EAGAIN && refusals++ < 100));
    }
}

/* Puts a value that repeats `unit`, and then has `end`. */
static struct buf put_large(const char *key, struct bytes unit, const char *end)
{
    struct buf value = {0};
    while (value.size < LARGE) {
        buf_append(&value, unit);
    }
    buf_puts(&value, end);
    (void)fake_put_bytes(&r.kv, bytes_of(key), buf_bytes(&value));
    rig_run(&r);
    return value;
}

static void expect_field(const struct log *l, struct bytes value)
{
    scoped_buf end = {0};
    if (utf8_is_valid(value)) {
        buf_puts(&end, ",\"value\":");
        json_put_text(&end, value);
    } else {
        buf_puts(&end, ",\"value_base64\":\"");
        base64_put(&end, value);
        buf_puts(&end, "\"");
    }
    buf_puts(&end, "}\n");
    EXPECT(l->text.size > end.size);
    EXPECT(
        bytes_equal(bytes_after(buf_bytes(&l->text), l->text.size - end.size),
                    buf_bytes(&end)));
}

static const struct bytes zero = {(const uint8_t *)"", 1};

/* The steps end within characters and within groups of base64. */
TEST(large, a_value_is_written_as_it_is_read)
{
    const struct {
        struct bytes unit;
        const char *end;
    } values[] = {{zero, ""},
                  {bytes_of("\xf0\x9f\x98\x80\xe2\x82\xac\xc3\xa9\"\n"), ""},
                  {bytes_of("text"), "\xe2\x82"},
                  {bytes_of("\x80\xbf\x81"), "x"}};
    rig_begin(&r, "");
    for (size_t i = 0; i < count_of(values); i++) {
        struct log l = open_log(".keelfs/log/f");
        scoped_buf value = put_large("/f", values[i].unit, values[i].end);
        while (l.lines == 0) {
            EXPECT(r.fs->logs_bytes <= (uint64_t)5 << 20);
            EXPECT_INT(read_some(&l), 0);
        }
        expect_field(&l, buf_bytes(&value));
        close_log(&l);
    }
    EXPECT_INT(r.fs->logs_bytes, 0);
    rig_end(&r);
}

/* tail(1) reads up to the size. */
TEST(large, the_size_of_a_log_ends_at_a_line)
{
    static const uint8_t zeros[20000];
    rig_begin(&r, "");
    struct log l = open_log(".keelfs/log/f");
    for (size_t i = 0; i < 60; i++) {
        (void)fake_put_bytes(&r.kv, bytes_of("/f"),
                             (struct bytes){zeros, sizeof zeros});
    }
    rig_run(&r);
    const struct fuse_getattr_in in = {.getattr_flags = FUSE_GETATTR_FH,
                                       .fh = l.handle};
    struct fuse_attr_out out;
    (void)rig_ask(&r, FUSE_GETATTR, l.node, &in, sizeof in, NULL, 0);
    memcpy(&out, await_reply()->body, sizeof out);
    read_lines(&l, 60);
    EXPECT(out.attr.size > 0 && out.attr.size < l.text.size);
    EXPECT_INT(l.text.data[out.attr.size - 1], '\n');
    close_log(&l);
    rig_end(&r);
}

TEST(large, a_log_without_values_fetches_none)
{
    rig_begin(&r, "");
    struct log l = open_log(".keelfs/changes/%all");
    rig_hand_over(&r, NULL);
    scoped_buf value = put_large("/f", zero, "");
    (void)fake_put(&r.kv, "/g", "small");
    const size_t asked = r.kv.asked;
    read_lines(&l, 2);
    EXPECT(strstr(buf_text(&l.text), "\"key\":\"/f\"}\n") != NULL);
    EXPECT(strstr(buf_text(&l.text), "\"key\":\"/g\"}\n") != NULL);
    EXPECT_INT(r.kv.asked, asked);
    close_log(&l);
    rig_end(&r);
}

TEST(large, many_logs_share_the_budget_of_an_iteration)
{
    static const uint8_t zeros[60000];
    struct log logs[400];
    rig_begin(&r, "");
    for (size_t i = 0; i < count_of(logs); i++) {
        logs[i] = open_log(".keelfs/log/f");
    }
    (void)fake_put_bytes(&r.kv, bytes_of("/f"),
                         (struct bytes){zeros, sizeof zeros});
    rig_run(&r);
    /* All lines together have 144 MB. */
    EXPECT(r.fs->logs_bytes < (uint64_t)16 << 20);
    for (size_t i = 0; i < count_of(logs); i++) {
        read_lines(&logs[i], 1);
        expect_field(&logs[i], (struct bytes){zeros, sizeof zeros});
        close_log(&logs[i]);
    }
    rig_end(&r);
}

TEST(large, a_read_far_ahead_keeps_no_text_before_it)
{
    rig_begin(&r, "");
    struct log l = open_log(".keelfs/log/f");
    scoped_buf value = put_large("/f", zero, "");
    const struct fuse_read_in in = {
        .fh = l.handle, .offset = 5 * LARGE, .size = 6};
    (void)rig_ask(&r, FUSE_READ, l.node, &in, sizeof in, NULL, 0);
    EXPECT_INT(await_reply()->size, 6);
    EXPECT(r.fs->logs_bytes <= (uint64_t)5 << 20);
    close_log(&l);
    rig_end(&r);
}

TEST(large, a_line_continues_after_a_handover_and_a_compaction)
{
    rig_begin(&r, "");
    struct log l = open_log(".keelfs/log/f");
    scoped_buf value = put_large("/f", bytes_of("0123456\n"), "");
    while (l.text.size < LARGE / 4) {
        EXPECT_INT(read_some(&l), 0);
    }
    rig_hand_over(&r, NULL);
    (void)fake_put(&r.kv, "/other", "");
    fake_compact(&r.kv);
    read_lines(&l, 1);
    expect_field(&l, buf_bytes(&value));
    EXPECT_INT(read_some(&l), EAGAIN);
    close_log(&l);
    rig_end(&r);
}

TEST(large, a_value_that_is_gone_ends_the_log)
{
    rig_begin(&r, "");
    struct log l = open_log(".keelfs/log/f");
    scoped_buf value = put_large("/f", zero, "");
    (void)fake_put(&r.kv, "/f", "new");
    fake_compact(&r.kv);
    EXPECT_INT(read_some(&l), ESTALE);
    EXPECT_INT(read_some(&l), ESTALE);
    EXPECT_INT(l.text.size, 0);
    close_log(&l);
    rig_end(&r);
}

TEST(large, a_line_that_has_begun_outlasts_its_value)
{
    rig_begin(&r, "");
    struct log l = open_log(".keelfs/log/f");
    scoped_buf value = put_large("/f", bytes_of("0123456\n"), "");
    EXPECT_INT(read_some(&l), 0);
    (void)fake_put(&r.kv, "/f", "new");
    fake_compact(&r.kv);
    rig_hand_over(&r, NULL);
    read_lines(&l, 1);
    EXPECT(strstr(buf_text(&l.text), "0123456\\n\"}\n") != NULL);
    EXPECT_INT(r.fs->vnodes->values.count, 0);
    close_log(&l);
    rig_end(&r);
}

/* The check of one line must not let the next large values pass too. */
TEST(large, each_value_needs_the_permission_of_the_time_when_it_is_read)
{
    rig_begin(&r, "allow_other");
    r.uid = r.gid = 54321;
    struct log l = open_log(".keelfs/log/f");
    scoped_buf first = put_large("/f", bytes_of("first"), "");
    scoped_buf second = put_large("/f", bytes_of("second"), "");
    EXPECT_INT(read_some(&l), 0);
    scoped_buf attrs = {0};
    fs_record_write(&(struct fs_record){.given = FS_GIVEN_MODE, .mode = 0600},
                    &attrs);
    (void)fake_put_attrs(&r.kv, "/f", buf_bytes(&attrs));
    read_lines(&l, 3);
    EXPECT(strstr(buf_text(&l.text), "first\"}\n") != NULL);
    EXPECT(strstr(buf_text(&l.text), "second") == NULL);
    close_log(&l);
    rig_end(&r);
}

static void put_keys(size_t count, int64_t lease)
{
    for (size_t i = 0; i < count; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "/d/%05zu", i);
        (void)fake_put_lease(&r.kv, key, "v", lease);
    }
    rig_run(&r);
}

TEST(large, a_revision_continues_after_a_handover)
{
    enum { KEYS = 5000 };
    rig_begin(&r, "");
    put_keys(KEYS, 7);
    struct log l = open_log(".keelfs/log/%all");
    EXPECT_INT(fake_revoke(&r.kv, 7), ST_OK);
    (void)fake_kv_pump(&r.kv); /* delivers the first part */
    EXPECT(fs_control_has_log_lines(r.fs));
    r.kv.hold_events = true;
    rig_hand_over(&r, NULL);
    r.kv.hold_events = false;
    read_lines(&l, KEYS);
    EXPECT_INT(read_some(&l), EAGAIN);
    EXPECT_INT(l.lines, KEYS);
    const char *at = buf_text(&l.text);
    for (size_t i = 0; i < KEYS; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "/d/%05zu", i);
        EXPECT((at = strstr(at, key)) != NULL);
    }
    EXPECT(!fs_control_has_log_lines(r.fs));
    close_log(&l);
    rig_end(&r);
}

static uint64_t ask_open(const char *path)
{
    const uint64_t node = rig_walk(&r, path);
    const struct fuse_open_in in = {.flags = O_RDONLY};
    (void)rig_ask(&r, FUSE_OPEN, node, &in, sizeof in, NULL, 0);
    return node;
}

static struct log await_open(uint64_t node)
{
    const struct rig_reply *reply = await_reply();
    struct fuse_open_out out;
    EXPECT_INT(reply->error, 0);
    memcpy(&out, reply->body, sizeof out);
    return (struct log){.node = node, .handle = out.fh};
}

TEST(large, lists_of_keys_are_made_in_steps)
{
    enum { KEYS = 5000 };
    rig_begin(&r, "");
    put_keys(KEYS, 7);
    uint64_t node = ask_open(".keelfs/leases/7/keys");
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there);
    struct log l = await_open(node);
    read_lines(&l, KEYS);
    EXPECT_INT(l.text.size, KEYS * strlen("/d/00000\n"));
    close_log(&l);

    /* A change between two slices is not in the list. */
    node = ask_open(".keelfs/log/d/%keys");
    rig_read(&r);
    EXPECT(fake_kv_answer_one(&r.kv));
    EXPECT(!rig_reply(&r)->there);
    (void)fake_delete(&r.kv, "/d/04999");
    l = await_open(node);
    read_lines(&l, KEYS);
    EXPECT(strstr(buf_text(&l.text), " /d/04999\n") != NULL);
    close_log(&l);
    rig_end(&r);
}

static struct log open_past(const char *name)
{
    char path[64];
    (void)snprintf(path, sizeof path, ".keelfs/at/%lld/%s",
                   (long long)r.kv.status.header.revision, name);
    const uint64_t node = ask_open(path);
    rig_read(&r);
    for (size_t before = r.kv.fetched; fake_kv_answer_one(&r.kv);
         before = r.kv.fetched) {
        EXPECT(r.kv.fetched - before <= FS_VALUE_PART_MAX);
    }
    return await_open(node);
}

/* The third value has the size and the checksum of the others. */
TEST(large, old_values_are_read_in_parts_and_shared_if_they_are_equal)
{
    static const uint8_t polynomial[] = {0xf1, 0x76, 0xec, 0x05, 0x01};
    rig_begin(&r, "");
    scoped_buf value = put_large("/a", bytes_of("value"), "");
    (void)fake_put_bytes(&r.kv, bytes_of("/b"), buf_bytes(&value));
    const uint32_t sum = crc32c(0, buf_bytes(&value));
    for (size_t i = 0; i < sizeof polynomial; i++) {
        value.data[LARGE / 2 + i] ^= polynomial[i];
    }
    EXPECT_INT(crc32c(0, buf_bytes(&value)), sum);
    (void)fake_put_bytes(&r.kv, bytes_of("/c"), buf_bytes(&value));
    rig_run(&r);
    struct log a = open_past("a"), b = open_past("b");
    EXPECT_INT(r.fs->vnodes->values.count, 1);
    struct log c = open_past("c");
    EXPECT_INT(r.fs->vnodes->values.count, 2);
    while (c.text.size < value.size) {
        EXPECT_INT(read_some(&c), 0);
    }
    EXPECT(bytes_equal(buf_bytes(&c.text), buf_bytes(&value)));
    close_log(&a);
    close_log(&b);
    close_log(&c);
    EXPECT_INT(r.fs->vnodes->values.count, 0);
    rig_end(&r);
}
