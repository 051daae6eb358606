/* What a reader waits for beside a commit that takes long. */

#include <errno.h>
#include <fcntl.h>

#include "tests/fs/rig.h"

static struct rig r;
static uint64_t node, handle;
static struct list slow; /* requests that the store does not answer yet */

static void begin(uint32_t pid, uint32_t flags)
{
    rig_begin(&r, "");
    list_init(&slow);
    r.kv.status.behind_min = 1 << 20; /* the fake then has write IDs */
    (void)fake_put(&r.kv, "/k", "old");
    r.pid = pid;
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, flags, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "new", flags & ~O_TRUNC), 0);
}

static void pass_ms(int ms)
{
    for (int i = 0; i < ms; i += 50) {
        rig_pass(&r, 50);
    }
}

/* The request's commit lasts until commit(). The store still answers reads. */
static void ask_slowly(uint32_t opcode)
{
    /* FLUSH and FSYNC begin with the handle too, and are no longer. */
    const struct fuse_release_in in = {.fh = handle};
    (void)rig_ask(&r, opcode, node, &in, sizeof in, NULL, 0);
    rig_read(&r);
    EXPECT_INT(fake_kv_waiting(&r.kv), 1);
    list_splice(&slow, &r.kv.requests);
}

static void commit(void)
{
    list_splice(&r.kv.requests, &slow);
    rig_run(&r);
}

static const struct rig_reply *expect_reply(int error)
{
    const struct rig_reply *reply = rig_reply(&r);
    EXPECT(reply->there);
    EXPECT_INT(reply->error, error);
    return reply;
}

static void begin_with_a_timed_out_close(void)
{
    begin(PID_A, O_WRONLY | O_TRUNC);
    ask_slowly(FUSE_FLUSH);
    pass_ms(5000);
    (void)expect_reply(ETIMEDOUT);
    EXPECT_INT(rig_release(&r, node, handle), 0);
}

static void ask_open(void)
{
    const struct fuse_open_in in = {.flags = O_RDONLY};
    r.pid = PID_B;
    (void)rig_ask(&r, FUSE_OPEN, node, &in, sizeof in, NULL, 0);
    rig_run(&r);
}

static void expect_opened(const char *value)
{
    const struct fuse_open_out *out = (const void *)expect_reply(0)->body;
    const uint64_t reader = out->fh;
    r.pid = PID_B;
    EXPECT_TEXT(rig_read_text(&r, node, reader), value);
    EXPECT_INT(rig_release(&r, node, reader), 0);
}

static void end_with(const char *value)
{
    commit();
    EXPECT_TEXT(rig_value(&r, "/k"), value);
    rig_end(&r);
}

TEST(slow_saves, readers_get_the_old_value)
{
    struct fuse_attr attr;
    begin_with_a_timed_out_close();
    ask_open();
    pass_ms(750);
    expect_opened("old");
    ask_open(); /* only the first one waits */
    expect_opened("old");
    EXPECT_INT(rig_getattr(&r, node, &attr), 0);
    end_with("new");
}

TEST(slow_saves, a_reader_outlasts_a_hidden_writers_timeout)
{
    begin(0, O_WRONLY | O_TRUNC);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    ask_slowly(FUSE_RELEASE);
    (void)expect_reply(0);
    pass_ms(50);
    ask_open();
    pass_ms(6000);
    expect_opened("old");
    end_with("new");
}

TEST(slow_saves, readers_wait_again_after_an_outage_but_do_not_fail)
{
    for (int stays_slow = 0; stays_slow < 2; stays_slow++) {
        begin_with_a_timed_out_close();
        ask_open();
        pass_ms(750);
        expect_opened("old");
        r.kv.status.writable = false;
        pass_ms(1000);
        r.kv.status.writable = true;
        ask_open();
        pass_ms(3000);
        EXPECT(!rig_reply(&r)->there);
        stays_slow ? pass_ms(2000) : commit();
        expect_opened(stays_slow ? "old" : "new");
        end_with("new");
    }
}

TEST(slow_saves, a_reader_waits_for_one_sync_and_not_for_what_follows)
{
    for (int closes = 0; closes < 2; closes++) {
        begin(PID_A, O_RDWR);
        ask_slowly(FUSE_FSYNC);
        ask_open();
        pass_ms(500);
        EXPECT(!rig_reply(&r)->there);
        commit();
        (void)expect_reply(0);
        r.pid = PID_A;
        if (!closes) {
            EXPECT_INT(rig_write(&r, node, handle, 0, "two", O_RDWR), 0);
        }
        ask_slowly(closes ? FUSE_FLUSH : FUSE_FSYNC);
        pass_ms(100);
        expect_opened("new");
        commit();
        (void)expect_reply(0);
        end_with(closes ? "new" : "two");
    }
}

/* Commits the written bytes in 400 ms. Returns whether a reader has waited. */
static bool reader_awaits(uint32_t opcode)
{
    ask_slowly(opcode);
    ask_open();
    pass_ms(400);
    const struct rig_reply *reply = rig_reply(&r);
    const bool waits = !reply->there;
    if (!waits) {
        const struct fuse_open_out *out = (const void *)reply->body;
        EXPECT_INT(reply->error, 0);
        EXPECT_INT(rig_release(&r, node, out->fh), 0);
    }
    commit();
    (void)expect_reply(0);
    pass_ms(100);
    if (waits) {
        expect_opened(rig_value(&r, "/k"));
    }
    return waits;
}

TEST(slow_saves, readers_do_not_wait_for_constant_syncs)
{
    static const struct {
        int pause_ms;
        uint32_t opcode;
        bool waits;
    } saves[] = {{0, FUSE_FSYNC, true},    {0, FUSE_FSYNC, true},
                 {0, FUSE_FSYNC, false},   {500, FUSE_FSYNC, false},
                 {1000, FUSE_FSYNC, true}, {0, FUSE_FSYNC, true},
                 {0, FUSE_FLUSH, true}};
    begin(PID_A, O_RDWR);
    for (size_t i = 0; i < count_of(saves); i++) {
        const char text[] = {(char)('0' + i), 0};
        pass_ms(saves[i].pause_ms);
        r.pid = PID_A;
        EXPECT_INT(rig_write(&r, node, handle, 0, text, O_RDWR), 0);
        EXPECT_INT(reader_awaits(saves[i].opcode), saves[i].waits);
    }
    end_with("6ew");
}

/* --- a file that its writer keeps open --- */

static void begin_with_first_contents(void)
{
    rig_begin(&r, "");
    list_init(&slow);
    (void)fake_put(&r.kv, "/k", "");
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_RDWR, &handle), 0);
}

/* As for Python's NamedTemporaryFile, which O_EXCL has published empty. */
TEST(slow_saves, a_reader_waits_for_first_contents_and_does_not_hasten_them)
{
    begin_with_first_contents();
    EXPECT_INT(rig_write(&r, node, handle, 0, "job", O_RDWR), 0);
    ask_open();
    pass_ms(900);
    EXPECT(!rig_reply(&r)->there);
    EXPECT_TEXT(rig_value(&r, "/k"), "");
    pass_ms(300);
    expect_opened("job");
    end_with("job");
}

TEST(slow_saves, a_reader_does_not_wait_for_a_descriptor_that_is_old)
{
    begin_with_first_contents();
    pass_ms(10000);
    EXPECT_INT(rig_write(&r, node, handle, 0, "job", O_RDWR), 0);
    ask_open();
    expect_opened("");
    end_with("");
}

/* A remote mount learns of an outage only after many seconds. */
TEST(slow_saves, a_write_after_a_failed_read_is_saved_once_the_store_responds)
{
    for (int responds = 0; responds < 2; responds++) {
        const struct fuse_open_in in = {.flags = O_RDONLY};
        begin(PID_A, O_WRONLY | O_TRUNC);
        (void)fake_put(&r.kv, "/input", "more");
        const uint64_t input = rig_walk(&r, "input");
        r.kv.status.received_ns = r.now_ns;
        r.kv.hold = true;
        (void)rig_ask(&r, FUSE_OPEN, input, &in, sizeof in, NULL, 0);
        rig_run(&r);
        pass_ms(5100);
        (void)expect_reply(ETIMEDOUT);
        r.kv.hold = false;
        if (responds) {
            r.kv.status.received_ns = r.now_ns;
        }
        EXPECT_INT(rig_write(&r, node, handle, 3, "er", O_WRONLY), 0);
        EXPECT_INT(rig_flush(&r, node, handle), responds ? 0 : ETIMEDOUT);
        EXPECT_INT(rig_release(&r, node, handle), 0);
        end_with(responds ? "newer" : "old");
    }
}
