/* When one iteration of the event loop stops reading the kernel's requests. */

#include <linux/fuse.h>
#include <poll.h>
#include <sys/statfs.h>

#include "fs/core/internal.h"
#include "lib/base/must.h"
#include "tests/fs/live.h"
#include "tests/fs/watcher.h"

#define PATIENCE_MS 30000

static struct live l;
static uint32_t awaited_opcode;
static uint64_t awaited_number; /* among the requests read; 0 until it is */
static pthread_t next_sender;

static void *send_statfs(void *arg)
{
    struct statfs figures;
    (void)statfs(l.path[0], &figures);
    return arg;
}

/* The mount calls this clock after it has read a request. Each request takes
 * all of a batch's time, and another one queues up behind the awaited one. */
static int64_t slow_clock(void)
{
    struct fs *fs = l.fs[0];
    const struct fuse_in_header *request = fs->input.mem;
    if (request->opcode == awaited_opcode && awaited_number == 0) {
        awaited_number = fs->requests_read + 1;
        must(pthread_create(&next_sender, NULL, send_statfs, NULL) == 0);
        struct pollfd device = {fuse_session_fd(fs->session), POLLIN, 0};
        must(poll(&device, 1, PATIENCE_MS) == 1);
    }
    return fs->now_ns + FS_READ_BATCH_NS;
}

/* Serves the mount until it has read a request with this opcode, and returns
 * whether it read a further one in the same batch. Releases live_lock(). */
static bool batch_continues_after(uint32_t opcode)
{
    struct fs *fs = l.fs[0];
    awaited_opcode = opcode;
    awaited_number = 0;
    fs->system.now_ns = slow_clock;
    int fds[FS_FDS_MAX];
    const size_t count = fs_fds(fs, fds);
    for (size_t i = 0; awaited_number == 0; i = (i + 1) % count) {
        fs_on_time(fs, fs->now_ns + 1000);
        (void)fake_kv_pump(&l.kv);
        struct pollfd polled = {fds[i], POLLIN, 0};
        if (poll(&polled, 1, 1) == 1) {
            (void)fs_on_readable(fs, fds[i], fs->now_ns);
        }
    }
    const bool continues = fs->requests_read > awaited_number;
    fs->system.now_ns = NULL;
    live_unlock(&l);
    must(pthread_join(next_sender, NULL) == 0);
    return continues;
}

TEST(batch, a_slow_request_of_a_program_ends_it)
{
    live_begin(&l, 1, "");
    live_lock(&l);
    pthread_t sender;
    must(pthread_create(&sender, NULL, send_statfs, NULL) == 0);
    EXPECT(!batch_continues_after(FUSE_STATFS));
    must(pthread_join(sender, NULL) == 0);
    live_end(&l);
}

TEST(batch, a_slow_request_of_a_replay_does_not_end_it)
{
    live_prepare(&l);
    (void)fake_put(&l.kv, "/a", "1");
    (void)fake_put(&l.kv, "/b", "2");
    live_begin(&l, 1, "");
    struct watcher w;
    watcher_begin(&w, l.path[0]);
    EXPECT_TEXT(live_read(live_path(&l, 0, "a")), "1");
    EXPECT_TEXT(live_read(live_path(&l, 0, "b")), "2");
    live_lock(&l);
    (void)fake_exchange(&l.kv, "/a", "/b");
    EXPECT(batch_continues_after(FUSE_RENAME2));
    watcher_end(&w);
    live_end(&l);
}
