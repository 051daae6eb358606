/* Extended attributes (fs/ops/user_xattr.c, lib/kv/xattr_codec.c), and hard
 * links that are copies (fs/ops/link.c). */

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/xattr.h>

#include "fs/core/inode.h"
#include "lib/kv/xattr_codec.h"
#include "tests/fs/rig.h"

static struct rig r;

/* --- the encoding of sets --- */

static void add(struct buf *to, const char *name, const char *value)
{
    const struct fs_xattr x = {.name = bytes_of(name),
                               .value = bytes_of(value != NULL ? value : ""),
                               .removed = value == NULL};
    fs_xattrs_add(&x, to);
}

static bool has(const struct buf *set, const char *name, const char *value)
{
    struct fs_xattr x;
    return fs_xattrs_find(buf_bytes(set), bytes_of(name), &x) && !x.removed &&
           bytes_equal(x.value, bytes_of(value));
}

TEST(xattrs, changes_are_made_to_a_set)
{
    struct buf set = {.size = 0};
    struct buf changes = {.size = 0};
    struct buf more = {.size = 0};
    struct buf all = {.size = 0};
    struct buf got = {.size = 0};
    struct fs_xattr x;
    add(&set, "user.a", "1");
    add(&set, "user.b", "");
    add(&set, "user.c", "3");
    EXPECT_INT(fs_xattrs_size(buf_bytes(&set)), 3 * 7 + 2);
    add(&changes, "user.a", NULL);
    add(&changes, "user.d", "4");
    add(&more, "user.d", "5");
    add(&more, "user.c", NULL);
    fs_xattrs_change_more(buf_bytes(&changes), buf_bytes(&more), &all);
    fs_xattrs_change(buf_bytes(&set), buf_bytes(&all), &got);
    EXPECT(has(&got, "user.b", "") && has(&got, "user.d", "5"));
    EXPECT_INT(fs_xattrs_size(buf_bytes(&got)), 2 * 7 + 1);
    EXPECT(!fs_xattrs_find(buf_bytes(&got), bytes_of("user.a"), &x));
    for (size_t size = 0; size < set.size; size++) { /* cut anywhere */
        EXPECT(fs_xattrs_size((struct bytes){set.data, size}) < 3 * 7 + 2);
    }
    buf_fini(&set);
    buf_fini(&changes);
    buf_fini(&more);
    buf_fini(&all);
    buf_fini(&got);
}

/* --- on the mount --- */

static int set(uint64_t node, const char *name, const char *value, int flags)
{
    struct buf in = {.size = 0};
    const struct fuse_setxattr_in head = {.size = (uint32_t)strlen(value),
                                          .flags = (uint32_t)flags};
    /* The request's layout without FUSE_SETXATTR_EXT. */
    buf_append(&in, (struct bytes){(const uint8_t *)&head,
                                   FUSE_COMPAT_SETXATTR_IN_SIZE});
    buf_append(&in, (struct bytes){(const uint8_t *)name, strlen(name) + 1});
    buf_append(&in, bytes_of(value));
    const int error =
        rig_call(&r, FUSE_SETXATTR, node, in.data, in.size, NULL, 0)->error;
    buf_fini(&in);
    return error;
}

/* Returns the errno, or the reply's size. */
static int get(uint64_t node, const char *name, const char *wanted)
{
    const struct fuse_getxattr_in in = {.size = 1000};
    const struct rig_reply *reply = rig_call(&r, FUSE_GETXATTR, node, &in,
                                             sizeof in, name, strlen(name) + 1);
    if (reply->error == 0) {
        EXPECT(bytes_equal((struct bytes){reply->body, reply->size},
                           bytes_of(wanted)));
    }
    return reply->error;
}

static void remove_one(uint64_t node, const char *name, int error)
{
    EXPECT_INT(
        rig_call(&r, FUSE_REMOVEXATTR, node, NULL, 0, name, strlen(name) + 1)
            ->error,
        error);
}

TEST(xattrs, are_stored_with_the_value)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/f", "v");
    (void)fake_put(&r.kv, "/d/f", "v");
    const uint64_t f = rig_walk(&r, "f");
    const uint64_t d = rig_walk(&r, "d");
    struct fuse_attr before;
    struct fuse_attr after;
    EXPECT_INT(rig_getattr(&r, f, &before), 0);
    EXPECT_INT(set(f, "user.a", "1", 0), 0);
    EXPECT_INT(rig_getattr(&r, f, &after), 0);
    EXPECT_INT(after.mtime, before.mtime);
    EXPECT_INT(after.mtimensec, before.mtimensec);
    EXPECT_INT(set(f, "user.a", "2", XATTR_CREATE), EEXIST);
    EXPECT_INT(set(f, "user.b", "2", XATTR_REPLACE), ENODATA);
    EXPECT_INT(set(f, "user.a", "2", XATTR_REPLACE), 0);
    EXPECT_INT(set(f, "user.b", "3", XATTR_CREATE), 0);
    EXPECT_INT(get(f, "user.a", "2"), 0);
    (void)fake_put(&r.kv, "/f", "of the API");
    EXPECT_INT(get(f, "user.b", "3"), 0);
    remove_one(f, "user.b", 0);
    remove_one(f, "user.b", ENODATA);
    EXPECT_INT(get(f, "user.b", ""), ENODATA);
    EXPECT_INT(set(d, "user.a", "dir", 0), 0); /* makes its marker */
    EXPECT(fake_get(&r.kv, "/d/") != NULL);
    EXPECT_INT(get(d, "user.a", "dir"), 0);
    EXPECT_INT(set(f, "user.", "", 0), EINVAL);
    EXPECT_INT(set(f, "trusted.a", "1", 0), EOPNOTSUPP);
    EXPECT_INT(set(f, "user.keelfs.a", "1", 0), EOPNOTSUPP);
    EXPECT_INT(set(f, "user.keelfs.version", "1", 0), 0); /* ignored */
    r.uid = 5;
    EXPECT_INT(set(f, "user.a", "2", 0), EACCES);
    rig_end(&r);
}

/* `cp -a` must not cost a revision for each attribute, or show files without
 * their attributes. */
TEST(xattrs, of_an_open_file_are_published_with_its_data)
{
    uint64_t h;
    uint64_t n;
    rig_begin(&r, "");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "new", O_WRONLY, &n, &h), 0);
    EXPECT_INT(rig_write(&r, n, h, 0, "v", 1), 0);
    EXPECT_INT(set(n, "user.a", "1", 0), 0);
    EXPECT(fake_get(&r.kv, "/new") == NULL);
    EXPECT_INT(rig_flush(&r, n, h), 0);
    const int64_t revision = fake_get(&r.kv, "/new")->mod_revision;
    EXPECT_INT(rig_write(&r, n, h, 0, "w", 1), 0);
    EXPECT_INT(set(n, "user.b", "2", 0), 0);
    remove_one(n, "user.a", 0);
    EXPECT_INT(fake_get(&r.kv, "/new")->mod_revision, revision);
    EXPECT_INT(rig_flush(&r, n, h), 0);
    EXPECT_INT(fake_get(&r.kv, "/new")->mod_revision, revision + 1);
    EXPECT_INT(get(n, "user.a", ""), ENODATA);
    EXPECT_INT(get(n, "user.b", "2"), 0);
    EXPECT_INT(rig_release(&r, n, h), 0);
    rig_end(&r);
}

/* --- links --- */

static int link_to(uint64_t node, const char *name, struct fuse_entry_out *ret)
{
    const struct fuse_link_in in = {.oldnodeid = node};
    const struct rig_reply *reply = rig_call(&r, FUSE_LINK, FUSE_ROOT_ID, &in,
                                             sizeof in, name, strlen(name) + 1);
    if (reply->error == 0) {
        memcpy(ret, reply->body, sizeof *ret);
    }
    return reply->error;
}

TEST(links, are_refused)
{
    struct fuse_entry_out entry;
    rig_begin(&r, "links=none");
    (void)fake_put(&r.kv, "/f", "v");
    EXPECT_INT(link_to(rig_walk(&r, "f"), "g", &entry), EPERM);
    EXPECT(fake_get(&r.kv, "/g") == NULL);
    rig_end(&r);
}

/* A program that locks by linking checks the link count to see that it
 * succeeded. */
TEST(links, are_copies_that_look_like_one_file_until_one_changes)
{
    struct fuse_entry_out entry;
    struct fuse_attr attr;
    rig_begin(&r, "links=copy");
    r.kv.server = FAKE_ETCD;
    for (int way = 0; way < 3; way++) {
        (void)fake_put(&r.kv, "/f", "v");
        const uint64_t f = rig_walk(&r, "f");
        EXPECT_INT(link_to(f, "g", &entry), 0);
        EXPECT(bytes_equal(fake_get(&r.kv, "/g")->value, bytes_of("v")));
        EXPECT_INT(link_to(f, "g", &entry), EEXIST);
        EXPECT_INT(rig_getattr(&r, f, &attr), 0);
        EXPECT_INT(attr.nlink, 2);
        EXPECT(attr.ino == f);
        const uint64_t g = rig_walk(&r, "g");
        EXPECT_INT(rig_getattr(&r, g, &attr), 0);
        EXPECT_INT(attr.nlink, 2);
        EXPECT(attr.ino == f);
        if (way == 0) {
            EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "f"), 0);
        } else {
            (void)fake_put(&r.kv, way == 1 ? "/f" : "/g", "changed");
        }
        EXPECT_INT(rig_getattr(&r, g, &attr), 0);
        EXPECT_INT(attr.nlink, 1);
        EXPECT(attr.ino == g);
        EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "g"), 0);
    }
    rig_end(&r);
}
