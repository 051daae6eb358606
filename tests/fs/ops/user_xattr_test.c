/* Setting a file's mode, owner, group and times (fs/ops/setattr.c,
 * lib/kv/attr_record.c). */

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/core/inode.h"
#include "lib/base/hash/crc32c.h"
#include "tests/fs/rig.h"

static struct rig r;

#define BOTH_NOW (FATTR_ATIME | FATTR_MTIME | FATTR_ATIME_NOW | FATTR_MTIME_NOW)

static int set(uint64_t node, struct fuse_setattr_in in,
               struct fuse_attr_out *ret)
{
    const struct rig_reply *reply =
        rig_call(&r, FUSE_SETATTR, node, &in, sizeof in, NULL, 0);
    if (reply->error == 0 && ret != NULL) {
        memcpy(ret, reply->body, sizeof *ret);
    }
    return reply->error;
}

static int set_mode(uint64_t node, uint32_t mode)
{
    return set(node,
               (struct fuse_setattr_in){.valid = FATTR_MODE, .mode = mode},
               NULL);
}

static int set_mtime(uint64_t node, uint64_t at)
{
    return set(node,
               (struct fuse_setattr_in){
                   .valid = FATTR_MTIME | FATTR_ATIME, .mtime = at, .atime = 7},
               NULL);
}

static struct fuse_attr attr_of(const char *path)
{
    struct fuse_attr attr;
    EXPECT_INT(rig_getattr(&r, rig_walk(&r, path), &attr), 0);
    return attr;
}

static struct fs_record record_at(const char *key)
{
    struct fs_record record;
    EXPECT(fs_record_read(fake_get(&r.kv, key)->attrs, &record));
    return record;
}

/* --- the record --- */

TEST(record, is_read_as_it_was_written)
{
    static const uint8_t more[] = {99, 2, 'o', 'k', 2, 1, 7};
    const struct fs_record all = {.number = UINT64_MAX,
                                  .given = 15,
                                  .mode = 07777,
                                  .uid = UINT32_MAX - 1,
                                  .gid = 3,
                                  .mtime_ns = INT64_MIN,
                                  .atime_ns = INT64_MAX,
                                  .sum = 0xdeadbeef,
                                  .kind = 2,
                                  .device = UINT32_MAX,
                                  .others = {more, sizeof more}};
    struct buf text = {.size = 0};
    for (uint32_t given = 0; given < 16; given++) {
        struct fs_record some = all;
        struct fs_record got;
        some.given = given;
        buf_clear(&text);
        fs_record_write(&some, &text);
        EXPECT(fs_record_read(buf_bytes(&text), &got));
        EXPECT_INT(got.given, given);
        EXPECT(got.number == all.number);
        EXPECT_INT(got.kind, all.kind);
        EXPECT(got.device == all.device);
        EXPECT(bytes_equal(got.others, all.others)); /* known tags, too */
        EXPECT_INT(got.mode, (given & FS_GIVEN_MODE) != 0 ? 07777 : 0);
        EXPECT_INT(got.uid, (given & FS_GIVEN_UID) != 0 ? all.uid : 0);
        EXPECT_INT(got.gid, (given & FS_GIVEN_GID) != 0 ? 3 : 0);
        EXPECT(given < FS_GIVEN_TIMES ||
               (got.mtime_ns == INT64_MIN && got.atime_ns == INT64_MAX &&
                got.sum == all.sum));
    }
    for (size_t size = 1; size < text.size; size++) { /* cut anywhere */
        struct fs_record got;
        if (!fs_record_read((struct bytes){text.data, size}, &got)) {
            EXPECT(got.given == 0 && got.number == 0 && got.others.size == 0);
        }
    }
    buf_fini(&text);
}

TEST(record, invalid_fields_are_ignored)
{
    static const uint8_t mode[] = {1, 2, 3, 0x80, 0x80, 0x04}; /* 0200000 */
    static const uint8_t uid[] = {1,    3,    5,    0xff,
                                  0xff, 0xff, 0xff, 0x0f}; /* -1 */
    static const uint8_t times[] = {1, 5, 2, 0, 0};
    const struct bytes bad[] = {
        {mode, sizeof mode}, {uid, sizeof uid}, {times, sizeof times}};
    for (size_t i = 0; i < 3; i++) {
        struct fs_record got;
        EXPECT(fs_record_read(bad[i], &got));
        EXPECT_INT(got.given, 0);
    }
}

/* --- on the mount --- */

#define WRITTEN ((uint32_t)(FS_GIVEN_TIMES | FS_GIVEN_WRITTEN))

static size_t attrs_only_events;

static void count_attrs_only(struct kv_watch *watch,
                             const struct kv_event *events, size_t count,
                             struct kv_header header)
{
    (void)watch;
    (void)header;
    for (size_t i = 0; i < count; i++) {
        attrs_only_events += events[i].attrs_only;
    }
}

TEST(attrs, a_change_is_one_revision_without_a_value)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "1");
    const uint64_t k = rig_walk(&r, "k");
    const uint64_t mtime_ns = (uint64_t)fake_get(&r.kv, "/k")->mtime_ns;
    const size_t writes = r.kv.writes;
    struct kv_watch watch = {.keys.key = bytes_of("/k"),
                             .on_events = count_attrs_only};
    kv_watch(&r.kv.kv, &watch);
    EXPECT_INT(set_mode(k, 0600), 0);
    kv_unwatch(&r.kv.kv, &watch);
    EXPECT_INT(r.kv.writes, writes + 1);
    EXPECT_INT(attrs_only_events, 1);
    const struct fuse_attr attr = attr_of("k");
    EXPECT_INT(attr.mode, S_IFREG | 0600);
    EXPECT(attr.mtime * 1000000000 + attr.mtimensec == mtime_ns);
    EXPECT(attr.ctime * 1000000000 + attr.ctimensec > mtime_ns);
    EXPECT_TEXT(rig_value(&r, "/k"), "1");
    rig_end(&r);
}

TEST(attrs, a_new_file_belongs_to_its_creator)
{
    rig_begin(&r, "dmode=777");
    uint64_t node;
    uint64_t h;
    r.uid = 5;
    r.gid = 6;
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "a", O_WRONLY, &node, &h), 0);
    EXPECT_INT(rig_release(&r, node, h), 0);
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "b", O_WRONLY | O_EXCL, &node, &h),
               0);
    EXPECT_INT(rig_release(&r, node, h), 0);
    const char *const keys[] = {"/a", "/b"};
    for (size_t i = 0; i < 2; i++) {
        const struct fs_record record = record_at(keys[i]);
        EXPECT_INT(record.given & ~WRITTEN,
                   FS_GIVEN_MODE | FS_GIVEN_UID | FS_GIVEN_GID);
        EXPECT_INT(record.mode, 0644);
        EXPECT_INT(record.uid, 5);
        EXPECT_INT(record.gid, 6);
        EXPECT(record.number == attr_of(keys[i] + 1).ino);
    }
    rig_end(&r);
}

/* cp -p: write, set everything, close. */
TEST(attrs, attributes_of_an_open_file_are_published_with_its_data)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "old");
    uint64_t h;
    const uint64_t k = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, k, O_WRONLY | O_TRUNC, &h), 0);
    EXPECT_INT(rig_write(&r, k, h, 0, "new", 0), 0);
    const size_t writes = r.kv.writes;
    EXPECT_INT(set_mtime(k, 1000), 0);
    EXPECT_INT(set_mode(k, 0755), 0);
    EXPECT_INT(r.kv.writes, writes);
    EXPECT_INT(fake_get(&r.kv, "/k")->attrs.size, 0);
    EXPECT_INT(rig_flush(&r, k, h), 0);
    EXPECT_INT(rig_release(&r, k, h), 0);
    EXPECT_INT(r.kv.writes, writes + 1);
    const struct fs_record record = record_at("/k");
    EXPECT_INT(record.given, FS_GIVEN_MODE | FS_GIVEN_TIMES);
    EXPECT(record.sum == crc32c(0, bytes_of("new")));
    const struct fuse_attr attr = attr_of("k");
    EXPECT_INT(attr.mtime, 1000);
    EXPECT_INT(attr.atime, 7);
    EXPECT_INT(attr.mode & 07777, 0755);
    rig_end(&r);
}

TEST(attrs, set_times_last_only_until_the_value_changes)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "1");
    const uint64_t k = rig_walk(&r, "k");
    EXPECT_INT(set_mode(k, 0600), 0);
    EXPECT_INT(set_mtime(k, 1000), 0);
    EXPECT_INT(attr_of("k").mtime, 1000);
    (void)fake_put(&r.kv, "/k", "2"); /* over the API: the record stays */
    EXPECT(attr_of("k").mtime > 1000);
    EXPECT_INT(attr_of("k").mode & 07777, 0600);
    EXPECT_INT(set_mtime(k, 2000), 0);
    EXPECT_INT(set_mode(k, 0640), 0);
    EXPECT_INT(attr_of("k").mtime, 2000);
    uint64_t h;
    EXPECT_INT(rig_open(&r, k, O_WRONLY | O_TRUNC, &h), 0);
    EXPECT_INT(rig_write(&r, k, h, 0, "2", 0), 0); /* the same bytes */
    EXPECT_INT(rig_flush(&r, k, h), 0);
    EXPECT_INT(rig_release(&r, k, h), 0);
    EXPECT(attr_of("k").mtime > 2000);
    EXPECT_INT(record_at("/k").given, FS_GIVEN_MODE | WRITTEN);
    EXPECT_INT(set_mtime(k, 3000), 0);
    EXPECT_INT(set(k, (struct fuse_setattr_in){.valid = BOTH_NOW}, NULL), 0);
    EXPECT(attr_of("k").mtime > 3000);
    EXPECT_INT(record_at("/k").given, FS_GIVEN_MODE | WRITTEN);
    rig_end(&r);
}

/* A chmod from elsewhere, while this writer replaces the value and sets another
 * attribute: both stay. */
TEST(attrs, a_publication_keeps_attributes_that_were_set_meanwhile)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "1");
    uint64_t h;
    const uint64_t k = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, k, O_WRONLY | O_TRUNC, &h), 0);
    EXPECT_INT(rig_write(&r, k, h, 0, "2", 0), 0);
    EXPECT_INT(set_mtime(k, 1000), 0);
    r.pid = PID_B; /* another process */
    EXPECT_INT(set_mode(k, 0600), 0);
    r.pid = PID_A;
    EXPECT_INT(rig_flush(&r, k, h), 0);
    EXPECT_INT(rig_release(&r, k, h), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "2");
    EXPECT_INT(attr_of("k").mtime, 1000);
    EXPECT_INT(attr_of("k").mode & 07777, 0600);
    rig_end(&r);
}

TEST(attrs, unknown_fields_stay)
{
    static const uint8_t newer[] = {1, 77, 2, 'h', 'i'};
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "1");
    const uint64_t k = rig_walk(&r, "k");
    EXPECT_INT(set_mode(k, 0600), 0);
    struct buf text = {.size = 0};
    buf_append(&text, fake_get(&r.kv, "/k")->attrs);
    buf_append(&text, (struct bytes){newer + 1, sizeof newer - 1});
    fake_put_attrs(&r.kv, "/k", buf_bytes(&text));
    EXPECT_INT(set_mode(k, 0640), 0);
    const struct fs_record record = record_at("/k");
    EXPECT_INT(record.mode, 0640);
    EXPECT(bytes_equal(record.others,
                       (struct bytes){newer + 1, sizeof newer - 1}));
    buf_fini(&text);
    rig_end(&r);
}

TEST(attrs, changes_need_the_permissions_of_a_local_disk)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "1");
    const uint64_t k = rig_walk(&r, "k");
    const struct fuse_setattr_in mine = {
        .valid = FATTR_UID | FATTR_GID, .uid = 5, .gid = 6};
    EXPECT_INT(set(k, mine, NULL), 0);
    EXPECT_INT(set_mode(k, 0600), 0);
    const struct fuse_setattr_in away = {.valid = FATTR_UID, .uid = 7};
    const struct fuse_setattr_in group = {.valid = FATTR_GID, .gid = 7};
    const struct fuse_setattr_in now = {.valid = BOTH_NOW};
    uint64_t h;
    r.uid = 8;
    r.gid = 6;
    EXPECT_INT(set_mode(k, 0666), EPERM);
    EXPECT_INT(set_mtime(k, 1), EPERM);
    EXPECT_INT(set(k, now, NULL), EACCES);
    EXPECT_INT(rig_open(&r, k, O_RDONLY, &h), EACCES);
    EXPECT_INT(rig_truncate(&r, k, 0, 0), EACCES);
    r.uid = 5;
    EXPECT_INT(set(k, away, NULL), EPERM);
    EXPECT_INT(set(k, group, NULL), EPERM);
    EXPECT_INT(set(k, now, NULL), 0);
    EXPECT_INT(set_mode(k, 0060), 0);
    EXPECT_INT(rig_open(&r, k, O_RDONLY, &h), EACCES); /* though in the group */
    r.uid = 8;
    EXPECT_INT(rig_open(&r, k, O_RDONLY, &h), 0);
    EXPECT_INT(rig_release(&r, k, h), 0);
    rig_end(&r);
}

/* --- symbolic links --- */

static int make_link(const char *name, const char *target)
{
    struct buf tail = {.size = 0};
    buf_append(&tail, bytes_of(name));
    buf_append_byte(&tail, 0);
    buf_append(&tail, bytes_of(target));
    buf_append_byte(&tail, 0);
    const int error = rig_call(&r, FUSE_SYMLINK, FUSE_ROOT_ID, NULL, 0,
                               (const char *)tail.data, tail.size)
                          ->error;
    buf_fini(&tail);
    return error;
}

static void expect_target(uint64_t link, const char *target)
{
    const struct rig_reply *reply =
        rig_call(&r, FUSE_READLINK, link, NULL, 0, NULL, 0);
    EXPECT_INT(reply->error, 0);
    EXPECT(bytes_equal((struct bytes){reply->body, reply->size},
                       bytes_of(target)));
}

TEST(attrs, a_links_target_is_its_keys_value)
{
    rig_begin(&r, "");
    char longest[FS_LINK_MAX + 2];
    memset(longest, 'x', sizeof longest);
    longest[FS_LINK_MAX + 1] = 0;
    EXPECT_INT(make_link("l", longest), ENAMETOOLONG);
    EXPECT_INT(make_link("l", ""), ENOENT);
    EXPECT_INT(make_link("%", "t"), EINVAL); /* a marker's value */
    EXPECT_INT(make_link("l", longest + 1), 0);
    EXPECT_INT(make_link("l", "t"), EEXIST);
    EXPECT_TEXT(rig_value(&r, "/l"), longest + 1);
    EXPECT_INT(attr_of("l").mode, S_IFLNK | 0777);
    const uint64_t l = rig_walk(&r, "l");
    uint64_t h;
    expect_target(l, longest + 1);
    EXPECT_INT(rig_open(&r, l, O_RDONLY, &h), ELOOP);
    EXPECT_INT(rig_truncate(&r, l, 0, 0), EINVAL);
    EXPECT_INT(rig_rename(&r, FUSE_ROOT_ID, "l", FUSE_ROOT_ID, "%", 0), EINVAL);
    EXPECT_INT(set_mtime(l, 9), 0);
    EXPECT_INT(attr_of("l").mode, S_IFLNK | 0777);
    EXPECT_INT(attr_of("l").mtime, 9);
    EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "l"), 0);
    expect_target(l, longest + 1); /* for its holders */
    rig_end(&r);
}

TEST(attrs, a_put_turns_a_link_into_a_file_permanently)
{
    rig_begin(&r, "");
    EXPECT_INT(make_link("l", "t"), 0);
    const uint64_t l = rig_walk(&r, "l");
    (void)fake_put(&r.kv, "/l", "u"); /* over the API */
    EXPECT_INT(attr_of("l").mode, S_IFREG | 0644);
    const uint64_t f = rig_walk(&r, "l");
    EXPECT(f != l); /* the kernel's old inode stays a link */
    uint64_t h;
    EXPECT_INT(rig_open(&r, f, O_WRONLY, &h), 0);
    EXPECT_INT(rig_write(&r, f, h, 0, "t", 0), 0);
    EXPECT_INT(rig_flush(&r, f, h), 0);
    EXPECT_INT(rig_release(&r, f, h), 0);
    EXPECT_TEXT(rig_value(&r, "/l"), "t");
    EXPECT_INT(attr_of("l").mode & S_IFMT, S_IFREG);
    EXPECT_INT(record_at("/l").kind, 0);
    rig_end(&r);
}

/* --- fifos, sockets, devices --- */

static int make_node(const char *name, uint32_t mode, uint32_t device)
{
    const struct fuse_mknod_in in = {.mode = mode, .rdev = device};
    return rig_call(&r, FUSE_MKNOD, FUSE_ROOT_ID, &in, sizeof in, name,
                    strlen(name) + 1)
        ->error;
}

TEST(attrs, special_files_have_no_value)
{
    rig_begin(&r, "");
    const uint32_t kinds[] = {S_IFIFO, S_IFSOCK, S_IFCHR, S_IFBLK};
    for (size_t i = 0; i < count_of(kinds); i++) {
        const uint32_t device = i < 2 ? 0 : 0x107;
        uint64_t h;
        EXPECT_INT(make_node("k", kinds[i] | 0640, 0x107), 0);
        EXPECT_INT(make_node("k", kinds[i] | 0640, 0x107), EEXIST);
        EXPECT_TEXT(rig_value(&r, "/k"), "");
        EXPECT_INT(attr_of("k").mode, kinds[i] | 0640);
        EXPECT_INT(attr_of("k").rdev, device);
        const uint64_t k = rig_walk(&r, "k");
        EXPECT_INT(set_mode(k, 0600), 0);
        EXPECT_INT(attr_of("k").mode, kinds[i] | 0600);
        EXPECT_INT(rig_open(&r, k, O_RDONLY, &h), ENXIO);
        (void)fake_put(&r.kv, "/k", "1"); /* over the API */
        EXPECT_INT(attr_of("k").mode, S_IFREG | 0644);
        EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "k"), 0);
    }
    EXPECT_INT(make_node("k", S_IFDIR, 0), EINVAL);
    rig_end(&r);
}

TEST(attrs, a_fifo_cannot_be_looked_up_without_permission_to_use_it)
{
    struct fuse_entry_out entry;
    rig_begin(&r, "allow_other");
    r.uid = 0;
    EXPECT_INT(make_node("p", S_IFIFO | 0640, 0), 0);
    EXPECT_INT(make_node("all", S_IFIFO | 0666, 0), 0);
    const struct fuse_setattr_in theirs = {.valid = FATTR_UID, .uid = 5};
    EXPECT_INT(set(rig_walk(&r, "p"), theirs, NULL), 0);
    r.uid = 5;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "p", &entry), 0);
    r.uid = 8;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "p", &entry), EACCES);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "all", &entry), 0);
    r.uid = 0;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "p", &entry), 0);
    rig_end(&r);
}

/* --- directories --- */

static struct fs_record record_of_group(const char *beginning)
{
    struct fs_record record = {.number = 0};
    if (fake_get(&r.kv, beginning) != NULL) {
        record = record_at(beginning);
    }
    return record;
}

TEST(attrs, a_directory_keeps_its_record_in_its_marker)
{
    rig_begin(&r, "");
    uint64_t d;
    r.uid = 0;
    r.gid = 6;
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "d", &d), 0);
    EXPECT_INT(record_of_group("/d/").mode, 0755);
    EXPECT_INT(record_of_group("/d/").gid, 6);
    EXPECT_INT(set_mode(d, 02700), 0);
    EXPECT_INT(attr_of("d").mode, S_IFDIR | 02700);
    uint64_t e;
    r.gid = 7;
    EXPECT_INT(rig_mkdir(&r, d, "e", &e), 0); /* inherits */
    EXPECT_INT(record_of_group("/d/e/").mode, 02755);
    EXPECT_INT(record_of_group("/d/e/").gid, 6);
    rig_end(&r);
}

TEST(attrs, setting_attributes_creates_a_missing_marker)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/k", "1");
    const uint64_t d = rig_walk(&r, "d");
    EXPECT_INT(attr_of("d").mode, S_IFDIR | 0755);
    EXPECT(fake_get(&r.kv, "/d/") == NULL);
    EXPECT_INT(set_mode(d, 0700), 0);
    EXPECT_TEXT(rig_value(&r, "/d/"), "");
    EXPECT_INT(attr_of("d").mode, S_IFDIR | 0700);
    (void)fake_delete(&r.kv, "/d/"); /* over the API */
    EXPECT_INT(attr_of("d").mode, S_IFDIR | 0755);
    rig_end(&r);
}

/* The file `%` is the marker's value. */
TEST(attrs, a_markers_value_has_no_attributes_of_its_own)
{
    rig_begin(&r, "");
    uint64_t d;
    uint64_t node;
    uint64_t h;
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "d", &d), 0);
    EXPECT_INT(set_mode(d, 02710), 0);
    EXPECT_INT(set_mtime(d, 5), 0);
    EXPECT_INT(rig_create(&r, d, "%", O_WRONLY, &node, &h), 0);
    EXPECT_INT(rig_write(&r, node, h, 0, "v", 0), 0);
    EXPECT_INT(set_mode(node, 0600), 0);
    EXPECT_INT(rig_flush(&r, node, h), 0);
    EXPECT_INT(rig_release(&r, node, h), 0);
    EXPECT_TEXT(rig_value(&r, "/d/"), "v");
    EXPECT_INT(set_mode(node, 0600), 0);
    EXPECT_INT(attr_of("d/%").mode, S_IFREG | 0644);
    EXPECT_INT(attr_of("d").mode, S_IFDIR | 02710);
    r.uid = 0;
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &h), 0);
    EXPECT_INT(rig_write(&r, node, h, 0, "w", 0), 0);
    EXPECT_INT(rig_release(&r, node, h), 0);
    EXPECT_INT(attr_of("d").mode, S_IFDIR | 02710);
    EXPECT_INT(set_mode(d, 0750), 0);
    EXPECT_TEXT(rig_value(&r, "/d/"), "w");
    EXPECT_INT(rig_unlink(&r, d, "%"), 0);
    EXPECT_INT(attr_of("d").mode, S_IFDIR | 0750);
    rig_end(&r);
}

/* A chmod that succeeded would make its caller believe the files are private.
 */
TEST(attrs, a_directory_that_cannot_have_a_marker_refuses_a_new_mode_or_owner)
{
    char continued[256] = "%+";
    const char *const names[] = {continued, "%root"};
    memset(continued + 2, 'a', 253);
    rig_begin(&r, "");
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, continued, NULL), 0);
    (void)fake_put(&r.kv, "outside", "v");
    for (size_t i = 0; i < 2; i++) {
        const uint64_t d = rig_walk(&r, names[i]);
        const struct fuse_attr now = attr_of(names[i]);
        struct fuse_setattr_in in = {
            .valid = FATTR_UID | FATTR_GID, .uid = now.uid, .gid = now.gid};
        EXPECT_INT(set(d, in, NULL), 0); /* as `cp -a` does */
        EXPECT_INT(set_mode(d, now.mode), 0);
        EXPECT_INT(set_mtime(d, 5), 0);
        EXPECT_INT(set_mode(d, 0700), EPERM);
        in.uid++;
        EXPECT_INT(set(d, in, NULL), EPERM);
        in.valid = FATTR_GID;
        in.gid++;
        EXPECT_INT(set(d, in, NULL), EPERM);
    }
    rig_end(&r);
}

/* --- removed files --- */

TEST(attrs, a_removed_file_is_changed_for_its_holders)
{
    rig_begin(&r, "");
    uint64_t node;
    uint64_t h;
    struct fuse_attr attr;
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "k", O_RDWR | O_EXCL, &node, &h),
               0);
    EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "k"), 0);
    const size_t writes = r.kv.writes;
    EXPECT_INT(set_mode(node, 0600), 0);
    EXPECT_INT(set_mtime(node, 1000), 0);
    EXPECT_INT(rig_getattr(&r, node, &attr), 0);
    EXPECT_INT(attr.mode, S_IFREG | 0600);
    EXPECT_INT(attr.mtime, 1000);
    EXPECT_INT(r.kv.writes, writes);
    EXPECT_INT(rig_release(&r, node, h), 0);
    rig_end(&r);
}

/* As on a local disk, the chmod came first. */
TEST(attrs, a_file_that_was_replaced_is_not_changed_by_its_name)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "old");
    const uint64_t k = rig_walk(&r, "k"); /* the walk of a chmod */
    (void)fake_delete(&r.kv, "/k");
    (void)fake_put(&r.kv, "/k", "new");
    EXPECT_INT(set_mode(k, 0600), 0);
    EXPECT_INT(attr_of("k").mode, S_IFREG | 0644);
    EXPECT_INT(set_mode(rig_walk(&r, "k"), 0600), 0);
    EXPECT_INT(attr_of("k").mode, S_IFREG | 0600);
    rig_end(&r);
}
