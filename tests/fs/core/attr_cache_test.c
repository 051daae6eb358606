/* Attributes that the kernel takes from a LOOKUP reply
 * (fs/core/attr_cache.c). */

#include <fcntl.h>

#include "tests/fs/rig.h"

static struct rig r;

/* A mount of a single-node cluster. */
static void begin(const char *options)
{
    rig_begin(&r, options);
    r.fs->mount_point = strdup("/nowhere");
    r.kv.status.role = KV_LEADER;
    r.kv.status.members_count = 1;
}

static struct fuse_entry_out look(const char *name)
{
    struct fuse_entry_out entry;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, name, &entry), 0);
    return entry;
}

static bool is_whole(const char *name)
{
    return look(name).attr_valid_nsec > 0;
}

TEST(attr_cache, a_lookup_caches_the_attributes_of_a_file_that_is_not_open)
{
    uint64_t handle;
    begin("");
    (void)fake_put(&r.kv, "/f", "1");
    (void)fake_put(&r.kv, "/d/f", "1");
    const struct fuse_entry_out f = look("f");
    EXPECT(f.attr_valid_nsec > 0);
    EXPECT_INT(f.entry_valid_nsec, 0);
    EXPECT(!is_whole("d"));
    EXPECT_INT(rig_open(&r, f.nodeid, O_RDONLY, &handle), 0);
    EXPECT(!is_whole("f"));
    EXPECT_INT(rig_release(&r, f.nodeid, handle), 0);
    EXPECT(is_whole("f"));
    r.kv.status.members_count = 2; /* another member may be ahead */
    EXPECT(!is_whole("f"));
    rig_end(&r);
    begin("links=copy");
    (void)fake_put(&r.kv, "/f", "1");
    EXPECT(!is_whole("f"));
    rig_end(&r);
}

/* Otherwise fstat(2) would show the size from before an acknowledged change. */
TEST(attr_cache, a_remote_change_invalidates_them_before_it_is_acknowledged)
{
    begin("");
    (void)fake_put(&r.kv, "/f", "1");
    EXPECT(is_whole("f"));
    (void)fake_put(&r.kv, "/f", "23");
    const struct rig_reply *told = rig_reply(&r);
    EXPECT(told->there);
    EXPECT_INT(told->unique, 0);
    EXPECT_INT(-told->error, FUSE_NOTIFY_INVAL_INODE);
    (void)fake_put(&r.kv, "/f", "456"); /* nothing is cached any more */
    EXPECT(!rig_reply(&r)->there);
    rig_end(&r);
}
