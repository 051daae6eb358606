/* A mount that is handed over to another process keeps the state that programs
 * depend on. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "fs/lock/state.h"
#include "lib/base/must.h"
#include "tests/fs/rig.h"

static struct rig r;

static void hand_over(void (*between)(struct rig *r))
{
    rig_run(&r);
    rig_hand_over(&r, between);
    rig_run(&r);
}

static uint64_t opened(const char *key, const char *value, uint32_t flags,
                       uint64_t *ret_node)
{
    uint64_t handle;
    (void)fake_put(&r.kv, key, value);
    *ret_node = rig_walk(&r, key + 1);
    EXPECT_INT(rig_open(&r, *ret_node, flags, &handle), 0);
    return handle;
}

TEST(handover, open_files_keep_their_values)
{
    uint64_t node, gone;
    rig_begin(&r, "");
    const uint64_t h = opened("/d/f", "value", O_RDONLY, &node);
    const uint64_t g = opened("/d/gone", "deleted", O_RDONLY, &gone);
    EXPECT_INT(rig_unlink(&r, rig_walk(&r, "d"), "gone"), 0);
    EXPECT_INT(rig_pread(&r, node, h, 0, 2)->size, 2);
    hand_over(NULL);
    EXPECT_INT(rig_walk(&r, "d/f"), node);
    (void)fake_put(&r.kv, "/d/f", "another");
    EXPECT_INT(memcmp(rig_pread(&r, node, h, 2, 9)->body, "lue", 3), 0);
    EXPECT_TEXT(rig_read_text(&r, gone, g), "deleted");
    EXPECT_INT(rig_release(&r, node, h), 0);
    EXPECT_INT(rig_release(&r, gone, g), 0);
    rig_end(&r);
}

TEST(handover, buffered_writes_are_published_by_the_close)
{
    uint64_t node, made, h, m;
    rig_begin(&r, "");
    h = opened("/f", "old", O_WRONLY | O_TRUNC, &node);
    EXPECT_INT(rig_write(&r, node, h, 0, "ne", 0), 0);
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "made", O_WRONLY, &made, &m), 0);
    hand_over(NULL);
    EXPECT_TEXT(rig_value(&r, "/f"), "old");
    EXPECT_TEXT(rig_value(&r, "/made"), "-");
    EXPECT_INT(rig_write(&r, node, h, 2, "w", 0), 0);
    EXPECT_INT(rig_flush(&r, node, h), 0);
    EXPECT_TEXT(rig_value(&r, "/f"), "new");
    EXPECT_INT(rig_write(&r, made, m, 0, "it", 0), 0);
    hand_over(NULL);
    rig_pass(&r, 1000); /* by the timer, as usual */
    EXPECT_TEXT(rig_value(&r, "/made"), "it");
    EXPECT_INT(rig_release(&r, node, h), 0);
    EXPECT_INT(rig_release(&r, made, m), 0);
    rig_end(&r);
}

TEST(handover, a_removed_file_keeps_what_processes_wrote_to_it)
{
    uint64_t node, second;
    rig_begin(&r, "");
    const uint64_t first = opened("/f", "old", O_RDWR | O_APPEND, &node);
    r.pid = PID_B;
    EXPECT_INT(rig_open(&r, rig_walk(&r, "f"), O_RDWR | O_APPEND, &second), 0);
    EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "f"), 0);
    EXPECT_INT(rig_write(&r, node, second, 3, "B", O_APPEND), 0);
    EXPECT_INT(rig_fsync(&r, node, second), 0);
    EXPECT_INT(rig_release(&r, node, second), 0);
    hand_over(NULL);
    r.pid = PID_A;
    EXPECT_INT(rig_write(&r, node, first, 3, "A", O_APPEND), 0);
    EXPECT_INT(rig_fsync(&r, node, first), 0);
    EXPECT_TEXT(rig_read_text(&r, node, first), "oldBA");
    EXPECT_INT(rig_release(&r, node, first), 0);
    hand_over(NULL);
    /* As through a bind mount. */
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &second), ESTALE);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &second), 0);
    EXPECT_TEXT(rig_read_text(&r, node, second), "oldBA");
    EXPECT_INT(rig_release(&r, node, second), 0);
    rig_end(&r);
}

TEST(handover, a_file_without_a_directory_still_fails_its_writers)
{
    uint64_t directory, node, first, second;
    rig_begin(&r, "");
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "d", &directory), 0);
    EXPECT_INT(rig_create(&r, directory, "f", O_WRONLY, &node, &first), 0);
    r.pid = PID_B;
    EXPECT_INT(rig_open(&r, rig_walk(&r, "d/f"), O_WRONLY, &second), 0);
    EXPECT_INT(rig_write(&r, node, second, 0, "B", 0), 0);
    (void)fake_delete(&r.kv, "/d/");
    r.pid = PID_A;
    EXPECT_INT(rig_fsync(&r, node, first), ENOENT);
    hand_over(NULL);
    r.pid = PID_B;
    EXPECT_INT(rig_fsync(&r, node, second), ENOENT);
    EXPECT_INT(rig_release(&r, node, first), 0);
    EXPECT_INT(rig_release(&r, node, second), 0);
    rig_end(&r);
}

static void change_much(struct rig *rig)
{
    (void)fake_put(&rig->kv, "/f", "longer");
    (void)fake_delete(&rig->kv, "/g");
    (void)fake_move(&rig->kv, "/h", "/moved", false, false);
}

/* Changes that other clients make during the handover are applied before any
 * reply. */
TEST(handover, changes_meanwhile_are_not_missed)
{
    struct fuse_attr attr;
    uint64_t f, g, h;
    rig_begin(&r, "");
    const uint64_t handle = opened("/f", "1", O_RDONLY, &f);
    (void)fake_put(&r.kv, "/g", "1");
    (void)fake_put(&r.kv, "/h", "1");
    g = rig_walk(&r, "g");
    h = rig_walk(&r, "h");
    hand_over(change_much);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "g", NULL), ENOENT);
    EXPECT_INT(rig_getattr(&r, g, &attr), 0);
    EXPECT_INT(attr.nlink, 0);
    EXPECT_INT(rig_walk(&r, "moved"), h);
    EXPECT_INT(rig_walk(&r, "f"), f);
    EXPECT_INT(rig_getattr(&r, f, &attr), 0);
    EXPECT_INT(attr.size, 6);
    EXPECT_INT(rig_release(&r, f, handle), 0);
    rig_end(&r);
}

TEST(handover, a_directory_listing_continues)
{
    char name[16];
    rig_begin(&r, "");
    for (int i = 0; i < 30; i++) {
        (void)snprintf(name, sizeof name, "/d/%02d", i);
        (void)fake_put(&r.kv, name, "");
    }
    const uint64_t d = rig_walk(&r, "d");
    const struct fuse_open_in open_in = {.flags = 0};
    struct fuse_open_out out;
    memcpy(
        &out,
        rig_call(&r, FUSE_OPENDIR, d, &open_in, sizeof open_in, NULL, 0)->body,
        sizeof out);
    struct fuse_read_in in = {.fh = out.fh, .size = 200};
    int names = 0;
    for (;;) {
        const struct rig_reply *reply =
            rig_call(&r, FUSE_READDIR, d, &in, sizeof in, NULL, 0);
        EXPECT_INT(reply->error, 0);
        if (reply->size == 0) {
            break;
        }
        for (size_t at = 0; at < reply->size; names++) {
            struct fuse_dirent e;
            memcpy(&e, reply->body + at, sizeof e);
            in.offset = e.off;
            at += FUSE_DIRENT_ALIGN(FUSE_NAME_OFFSET + e.namelen);
        }
        (void)fake_delete(&r.kv, "/d/29");
        hand_over(NULL);
    }
    EXPECT_INT(names, 32);
    const struct fuse_release_in done = {.fh = out.fh};
    EXPECT_INT(
        rig_call(&r, FUSE_RELEASEDIR, d, &done, sizeof done, NULL, 0)->error,
        0);
    rig_end(&r);
}

static uint64_t lock(uint64_t node, uint64_t handle, uint32_t type, bool waits)
{
    const struct fuse_lk_in in = {
        .fh = handle,
        .owner = handle,
        .lk = {.end = INT64_MAX, .type = type, .pid = r.pid},
        .lk_flags = FUSE_LK_FLOCK};
    const uint64_t unique = rig_ask(&r, waits ? FUSE_SETLKW : FUSE_SETLK, node,
                                    &in, sizeof in, NULL, 0);
    rig_run(&r);
    return unique;
}

/* A lock, its waiter, and the lease that both depend on. */
TEST(handover, locks_are_held_and_waited_for)
{
    uint64_t node, waits;
    rig_begin(&r, "");
    const uint64_t a = opened("/f", "", O_RDWR, &node);
    r.pid = PID_B;
    const uint64_t b = opened("/f", "", O_RDWR, &node);
    const uint64_t had = lock(node, a, F_WRLCK, false);
    EXPECT_INT(rig_reply(&r)->unique, had);
    waits = lock(node, b, F_WRLCK, true);
    EXPECT(!rig_reply(&r)->there);
    const uint64_t session = r.fs->locks->session;
    EXPECT(session != 0);
    hand_over(NULL);
    rig_pass(&r, 60000);
    EXPECT_INT(r.fs->locks->session, session);
    EXPECT(!rig_reply(&r)->there);
    const uint64_t done = lock(node, a, F_UNLCK, false);
    const struct rig_reply *reply = rig_reply(&r);
    EXPECT_INT(reply->unique, waits);
    EXPECT_INT(reply->error, 0);
    EXPECT_INT(rig_reply(&r)->unique, done);
    EXPECT_INT(rig_release(&r, node, a), 0);
    EXPECT_INT(rig_release(&r, node, b), 0);
    rig_end(&r);
}

/* Open files of .keelfs: a status text, a past value, and a log with a waiting
 * reader. */
TEST(handover, files_of_the_control_directory_stay_open)
{
    uint64_t text, now;
    char path[64];
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/f", "was");
    (void)snprintf(path, sizeof path, ".keelfs/at/%lld/f",
                   (long long)r.kv.status.header.revision);
    const uint64_t status = rig_walk(&r, ".keelfs/status");
    const uint64_t at = rig_walk(&r, path);
    const uint64_t log = rig_walk(&r, ".keelfs/log/f");
    EXPECT_INT(rig_open(&r, status, O_RDONLY, &text), 0);
    const struct fuse_open_in open_in = {.flags = O_RDONLY};
    struct fuse_open_out out;
    memcpy(&out,
           rig_call(&r, FUSE_OPEN, at, &open_in, sizeof open_in, NULL, 0)->body,
           sizeof out);
    EXPECT_INT(rig_open(&r, log, O_RDONLY, &now), 0);
    const struct fuse_read_in in = {.fh = now, .size = 4096};
    const uint64_t unique =
        rig_ask(&r, FUSE_READ, log, &in, sizeof in, NULL, 0);
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there);
    hand_over(NULL);
    EXPECT_INT(rig_walk(&r, path), at);
    EXPECT(strstr(rig_read_text(&r, status, text), "revision") != NULL);
    EXPECT_TEXT(rig_read_text(&r, at, out.fh), "was");
    (void)fake_put(&r.kv, "/f", "is");
    rig_run(&r);
    const struct rig_reply *reply = rig_reply(&r);
    EXPECT_INT(reply->unique, unique);
    EXPECT(memmem(reply->body, reply->size, "\"is\"", 4) != NULL);
    EXPECT_INT(rig_release(&r, status, text), 0);
    EXPECT_INT(rig_release(&r, at, out.fh), 0);
    EXPECT_INT(rig_release(&r, log, now), 0);
    rig_end(&r);
}

/* Requests in progress get their replies, and no further request is read until
 * then. */
TEST(handover, pending_requests_are_answered_first)
{
    uint64_t node;
    rig_begin(&r, "");
    const uint64_t h = opened("/f", "", O_WRONLY, &node);
    EXPECT_INT(rig_write(&r, node, h, 0, "text", 0), 0);
    r.kv.hold = true;
    const struct fuse_flush_in in = {.fh = h};
    const uint64_t unique =
        rig_ask(&r, FUSE_FLUSH, node, &in, sizeof in, NULL, 0);
    rig_run(&r);
    EXPECT_INT(fs_pause(r.fs), FS_SETTLES);
    (void)rig_ask(&r, FUSE_GETATTR, node, &(struct fuse_getattr_in){0},
                  sizeof(struct fuse_getattr_in), NULL, 0);
    r.kv.hold = false;
    rig_run(&r);
    EXPECT_INT(rig_reply(&r)->unique, unique);
    EXPECT(!rig_reply(&r)->there);
    rig_hand_over(&r, NULL);
    rig_run(&r);
    EXPECT_INT(rig_reply(&r)->unique, unique + 1);
    EXPECT_INT(rig_release(&r, node, h), 0);
    rig_end(&r);
}

/* Otherwise a hidden process loses its watch on a directory that is emptied. */
TEST(handover, hidden_users_are_remembered)
{
    rig_begin(&r, "");
    hand_over(NULL);
    EXPECT(!r.fs->has_hidden_users);
    r.fs->has_hidden_users = true;
    hand_over(NULL);
    EXPECT(r.fs->has_hidden_users);
    rig_end(&r);
}

/* If the state is refused, the old process keeps the mount. */
TEST(handover, damaged_and_unknown_state_is_refused)
{
    struct buf saved = {.size = 0};
    struct fault fault = {{0}};
    struct fs *fs = NULL;
    int fd;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/f", "text");
    const uint64_t node = rig_walk(&r, "f");
    rig_run(&r);
    EXPECT_INT(fs_pause(r.fs), FS_QUIET);
    EXPECT_INT(fs_hand_over(r.fs, &saved, &fd, &fault), ST_OK);
    static const struct {
        size_t at;
        enum status st;
    } cases[] = {{0, ST_UNSUPPORTED}, {4, ST_UNSUPPORTED}, {40, ST_CORRUPT}};
    for (size_t i = 0; i < count_of(cases); i++) {
        saved.data[cases[i].at] ^= 0x80;
        EXPECT_INT(fs_take_over(&r.kv.kv, dup(fd), buf_bytes(&saved),
                                &r.options, r.now_ns, &fs, &fault),
                   cases[i].st);
        saved.data[cases[i].at] ^= 0x80;
    }
    struct fs_options other = r.options;
    other.prefix = bytes_of("/other/");
    EXPECT_INT(fs_take_over(&r.kv.kv, dup(fd), buf_bytes(&saved), &other,
                            r.now_ns, &fs, &fault),
               ST_INVALID);
    while (fake_kv_pump(&r.kv)) {
    }
    EXPECT_INT(fs_take_over(&r.kv.kv, fd, buf_bytes(&saved), &r.options,
                            r.now_ns, &r.fs, &fault),
               ST_OK);
    fs_resume(r.fs, r.now_ns);
    buf_fini(&saved);
    while (rig_reply(&r)->there) { /* of INIT */
    }
    EXPECT_INT(rig_walk(&r, "f"), node);
    rig_end(&r);
}
