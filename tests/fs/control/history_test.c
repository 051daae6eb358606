/* Tests of .keelfs/at and .keelfs/log (fs/control/history.h) that would be hard
 * to set up on a real mount. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "fs/control/history.h"
#include "fs/control/removals.h"
#include "fs/core/listing.h"
#include "tests/fs/rig.h"

static struct rig r;

/* The tree as it is now. */
static uint64_t present(void)
{
    char path[64];
    (void)snprintf(path, sizeof path, ".keelfs/at/%lld",
                   (long long)r.kv.status.header.revision);
    return rig_walk(&r, path);
}

TEST(history, a_time_that_overflows_is_in_the_future)
{
    static const char *const times[] = {
        "2300-01-01T00:00Z", "2600-01-01T00:00Z", "9999-12-31T23:59:59.9Z"};
    rig_begin(&r, "");
    const uint64_t at = rig_walk(&r, ".keelfs/at");
    for (size_t i = 0; i < count_of(times); i++) {
        EXPECT_INT(rig_lookup(&r, at, times[i], NULL), EINVAL);
    }
    rig_end(&r);
}

/* A name of 253 bytes has the same key as the directory that continues a longer
 * name with the same start. */
TEST(history, a_continued_name_is_listed_as_a_directory_and_a_file)
{
    char key[400] = "/";
    rig_begin(&r, "");
    memset(key + 1, 'a', 253);
    (void)fake_put(&r.kv, key, "short");
    memset(key + 254, 'b', 50);
    (void)fake_put(&r.kv, key, "long");
    rig_run(&r);
    const char *names = rig_list(&r, FUSE_ROOT_ID, 8192, true);
    char wanted[2000];
    (void)snprintf(wanted, sizeof wanted, "%s", names);
    EXPECT(strstr(wanted, "%+") != NULL && strchr(wanted, 0)[-1] == '/');
    EXPECT_TEXT(rig_list(&r, present(), 8192, true), wanted);
    rig_end(&r);
}

/* Checks that both directories list the same names, recursively. Returns the
 * number of names. */
static size_t compare(uint64_t now, uint64_t then, bool plus)
{
    char names[4096], *rest = names;
    size_t count = 1;
    (void)snprintf(names, sizeof names, "%s", rig_list(&r, now, 600, plus));
    EXPECT_TEXT(rig_list(&r, then, 600, plus), names);
    for (char *name; (name = strsep(&rest, " ")) != NULL;) {
        struct fuse_entry_out a = {0}, b = {0};
        const size_t size = strlen(name);
        if (name[0] == '.' || size == 0 || name[size - 1] != '/') {
            continue;
        }
        name[size - 1] = 0;
        EXPECT_INT(rig_lookup(&r, now, name, &a), 0);
        EXPECT_INT(rig_lookup(&r, then, name, &b), 0);
        count += compare(a.nodeid, b.nodeid, plus);
    }
    return count;
}

TEST(history, every_key_has_its_name)
{
    static const char *const keys[] = {
        "/a",   "/a/",     "/a//",   "/a//b",   "/a/.", "/a/..",
        "/a/x", "/a-",     "/a/x/y", "/%value", "/%+",  "/%=25",
        "foo",  "foo/bar", "//",     "///",     "/.",   "/.keelfs",
        "/%",   "0",       "/b/c/d", "/b/",     "/b/c", "/.keelfs/revision/x/"};
    char key[700] = "/b/";
    rig_begin(&r, "");
    for (size_t i = 0; i < count_of(keys); i++) {
        (void)fake_put(&r.kv, keys[i], "v");
    }
    memset(key + 3, '%', 600);
    (void)fake_put(&r.kv, key, "v");
    key[300] = '/';
    (void)fake_put(&r.kv, key, "v");
    (void)fake_put_bytes(&r.kv, (struct bytes){(const uint8_t *)"/b/\0", 4},
                         bytes_of("v"));
    rig_run(&r);
    EXPECT(compare(FUSE_ROOT_ID, present(), false) > 12);
    EXPECT(compare(FUSE_ROOT_ID, present(), true) > 12);
    rig_end(&r);
}

TEST(history, keys_without_a_leading_slash_are_in_root)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "0", "v");
    (void)fake_put(&r.kv, "foo", "v");
    (void)fake_put(&r.kv, "foo/bar", "v");
    rig_run(&r);
    struct fuse_entry_out then;
    EXPECT_INT(rig_lookup(&r, present(), "%root", &then), 0);
    EXPECT_INT(compare(rig_walk(&r, "%root"), then.nodeid, false), 2);
    EXPECT_INT(compare(rig_walk(&r, "%root"), then.nodeid, true), 2);
    rig_end(&r);
}

TEST(history, the_log_of_root_has_only_keys_without_a_leading_slash)
{
    uint64_t h;
    rig_begin(&r, "");
    const uint64_t node = rig_walk(&r, ".keelfs/log/%root/%all");
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &h), 0);
    (void)fake_put(&r.kv, "/outside", "v");
    (void)fake_put(&r.kv, "inside", "v");
    rig_run(&r);
    const struct rig_reply *reply = rig_pread(&r, node, h, 0, 4096);
    EXPECT(memmem(reply->body, reply->size, "inside", 6) != NULL);
    EXPECT(memmem(reply->body, reply->size, "outside", 7) == NULL);
    EXPECT_INT(rig_release(&r, node, h), 0);
    rig_end(&r);
}

TEST(history, listings_stay_within_the_memory_limit)
{
    const struct fuse_open_in open_in = {.flags = 0};
    struct fuse_open_out out;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/f", "");
    rig_run(&r);
    const uint64_t node = present();
    memcpy(&out,
           rig_call(&r, FUSE_OPENDIR, node, &open_in, sizeof open_in, NULL, 0)
               ->body,
           sizeof out);
    r.fs->listings_bytes += FS_LISTINGS_BYTES_MAX + 1; /* used by others */
    const struct fuse_read_in in = {.fh = out.fh, .offset = 2, .size = 4096};
    EXPECT_INT(rig_call(&r, FUSE_READDIR, node, &in, sizeof in, NULL, 0)->error,
               ENOMEM);
    r.fs->listings_bytes -= FS_LISTINGS_BYTES_MAX + 1;
    EXPECT(rig_call(&r, FUSE_READDIR, node, &in, sizeof in, NULL, 0)->size > 0);
    const struct fuse_release_in done = {.fh = out.fh};
    EXPECT_INT(
        rig_call(&r, FUSE_RELEASEDIR, node, &done, sizeof done, NULL, 0)->error,
        0);
    EXPECT_INT(r.fs->listings_bytes, 0);
    rig_end(&r);
}

/* Otherwise a process that opens a log a thousand times and never reads could
 * fill the member's memory. */
TEST(history, unread_changes_stay_in_the_store)
{
    uint64_t h[2];
    char big[20000];
    rig_begin(&r, "");
    memset(big, 'x', sizeof big - 1);
    big[sizeof big - 1] = 0;
    (void)fake_put(&r.kv, "/f", "0");
    rig_run(&r);
    const uint64_t node = rig_walk(&r, ".keelfs/log/f");
    for (size_t i = 0; i < 2; i++) {
        EXPECT_INT(rig_open(&r, node, O_RDONLY, &h[i]), 0);
    }
    (void)fake_put(&r.kv, "/f", "1");
    rig_run(&r);
    const uint64_t kept = r.fs->logs_bytes;
    EXPECT(kept > 0);
    r.fs->logs_bytes += FS_LOGS_BYTES_MAX; /* used by others */
    (void)fake_put(&r.kv, "/f", big);
    rig_run(&r);
    EXPECT_INT(r.fs->logs_bytes, kept + FS_LOGS_BYTES_MAX);
    /* Each reader still gets its changes when it reads. */
    for (size_t i = 0; i < 2; i++) {
        const struct rig_reply *reply = rig_pread(&r, node, h[i], 0, 60000);
        const size_t first = reply->size;
        EXPECT(memmem(reply->body, first, "\"1\"", 3) != NULL);
        reply = rig_pread(&r, node, h[i], first, 60000);
        EXPECT(memmem(reply->body, reply->size, "\"xxx", 4) != NULL);
    }
    r.fs->logs_bytes -= FS_LOGS_BYTES_MAX;
    for (size_t i = 0; i < 2; i++) {
        EXPECT_INT(rig_release(&r, node, h[i]), 0);
    }
    EXPECT_INT(r.fs->logs_bytes, 0);
    rig_end(&r);
}

/* Otherwise readers that wait for changes could use up all of the mount's
 * calls. */
TEST(history, waiting_readers_leave_capacity_for_other_calls)
{
    uint64_t h;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/f", "0");
    rig_run(&r);
    r.fs->calls_max = 8;
    const uint64_t node = rig_walk(&r, ".keelfs/log/f");
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &h), 0);
    const struct fuse_read_in in = {.fh = h, .size = 4096};
    for (size_t i = 0; i < 6; i++) {
        (void)rig_ask(&r, FUSE_READ, node, &in, sizeof in, NULL, 0);
        rig_run(&r);
        EXPECT(!rig_reply(&r)->there);
    }
    EXPECT_INT(rig_call(&r, FUSE_READ, node, &in, sizeof in, NULL, 0)->error,
               EAGAIN);
    (void)rig_walk(&r, "f");
    (void)fake_put(&r.kv, "/f", "1");
    rig_run(&r);
    for (size_t i = 0; i < 6; i++) {
        EXPECT(rig_reply(&r)->size > 0);
    }
    EXPECT_INT(rig_release(&r, node, h), 0);
    rig_end(&r);
}

/* Opens another user's log of /d/f, with two changes whose directories are
 * still being fetched from the store. */
static uint64_t log_with_waiting_lines(uint64_t *ret_handle)
{
    rig_begin(&r, "allow_other");
    (void)fake_put(&r.kv, "/d/f", "0");
    rig_run(&r);
    r.uid = r.gid = 54321;
    const uint64_t node = rig_walk(&r, ".keelfs/log/d/f");
    EXPECT_INT(rig_open(&r, node, O_RDONLY | O_NONBLOCK, ret_handle), 0);
    r.kv.hold = true;
    (void)fake_put(&r.kv, "/d/f", "1");
    (void)fake_put(&r.kv, "/d/f", "2");
    rig_run(&r);
    /* Permissions for lines are checked at the reader's request, such as the
     * stat of tail(1). */
    const struct fuse_getattr_in in = {.getattr_flags = FUSE_GETATTR_FH,
                                       .fh = *ret_handle};
    EXPECT_INT(rig_call(&r, FUSE_GETATTR, node, &in, sizeof in, NULL, 0)->error,
               0);
    EXPECT_INT(fake_kv_waiting(&r.kv), 1);
    r.kv.hold = false;
    return node;
}

static void expect_both_lines(uint64_t node, uint64_t handle)
{
    const struct fuse_read_in in = {.fh = handle, .size = 4096};
    (void)rig_ask(&r, FUSE_READ, node, &in, sizeof in, NULL, 0);
    rig_run(&r);
    rig_pass(&r, 10); /* for the watch of renames */
    const struct rig_reply *reply = rig_reply(&r);
    size_t lines = 0;
    for (size_t i = 0; i < reply->size; i++) {
        lines += reply->body[i] == '\n';
    }
    EXPECT_INT(lines, 2);
    EXPECT(memmem(reply->body, reply->size, "\"1\"", 3) != NULL);
    EXPECT(memmem(reply->body, reply->size, "\"2\"", 3) != NULL);
}

TEST(history, lines_that_wait_for_their_directories_survive_a_store_outage)
{
    uint64_t h;
    const uint64_t node = log_with_waiting_lines(&h);
    r.kv.fail = ST_NO_LEADER;
    rig_pass(&r, 100);
    r.kv.fail = ST_OK;
    rig_pass(&r, 100);
    expect_both_lines(node, h);
    rig_end(&r);
}

TEST(history, lines_that_wait_for_their_directories_outlive_a_handover)
{
    uint64_t h;
    const uint64_t node = log_with_waiting_lines(&h);
    r.kv.fail = ST_NO_LEADER;
    rig_run(&r);
    r.kv.fail = ST_OK;
    rig_hand_over(&r, NULL);
    rig_run(&r);
    expect_both_lines(node, h);
    rig_end(&r);
}

TEST(history, a_line_whose_directories_are_compacted_ends_the_log)
{
    uint64_t h;
    const uint64_t node = log_with_waiting_lines(&h);
    r.kv.fail = ST_COMPACTED;
    rig_run(&r);
    r.kv.fail = ST_OK;
    EXPECT_INT(rig_pread(&r, node, h, 0, 4096)->error, ESTALE);
    rig_end(&r);
}

TEST(history, a_log_is_closed_and_a_mount_ends_while_lines_wait)
{
    uint64_t h;
    const uint64_t node = log_with_waiting_lines(&h);
    r.kv.hold = true;
    EXPECT_INT(rig_release(&r, node, h), 0);
    EXPECT_INT(r.kv.cancelled, 1);
    r.kv.hold = false;
    rig_end(&r);
    (void)log_with_waiting_lines(&h);
    rig_end(&r);
}

static void remove_key(struct fs_removals *all, const char *key, uint32_t mode,
                       int64_t revision)
{
    scoped_buf attrs = {0};
    fs_record_write(&(struct fs_record){.given = FS_GIVEN_MODE, .mode = mode},
                    &attrs);
    const struct kv_item prev = {.key = bytes_of(key),
                                 .attrs = buf_bytes(&attrs)};
    fs_removals_add(
        all, r.fs,
        &(struct kv_event){.type = KV_EVENT_DELETE,
                           .item = {.key = prev.key, .mod_revision = revision},
                           .prev = &prev});
}

TEST(history, only_the_oldest_private_removals_are_forgotten)
{
    struct fs_removals all = {0};
    const struct fs_reader stranger = {
        .credentials = {.uid = 4242, .gid = 4242, .has_groups = true}};
    rig_begin(&r, "");
    const struct fs_removals_query q = {r.fs, &stranger, R_OK};
    remove_key(&all, "/first", 0600, 2);
    remove_key(&all, "/dir/", 0700, 3);
    remove_key(&all, "/public", 0644, 4);
    for (size_t i = 2; i < FS_REMOVALS_MAX; i++) {
        remove_key(&all, "/other", 0600, 5);
    }
    EXPECT_INT(all.forgotten, 0);
    EXPECT(fs_removals_deny(&all, &q, bytes_of("/first"), 1, 5));
    EXPECT(!fs_removals_deny(&all, &q, bytes_of("/first"), 2, 5));
    EXPECT(!fs_removals_deny(&all, &q, bytes_of("/public"), 1, 5));
    remove_key(&all, "/last", 0600, 6);
    EXPECT_INT(all.forgotten, 2);
    EXPECT(fs_removals_deny(&all, &q, bytes_of("/dir/file"), 2, 6));
    EXPECT(fs_removals_deny(&all, &q, bytes_of("/last"), 2, 6));
    EXPECT(!fs_removals_deny(&all, &q, bytes_of("/last"), 2, 5));
    fs_removals_clear(&all);
    rig_end(&r);
}
