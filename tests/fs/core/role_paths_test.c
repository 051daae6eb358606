/* The keys of roles below a directory whose mode is from release 0.12.0. */

#include <errno.h>

#include "fs/authentication.h"
#include "lib/kv/role_keys.h"
#include "tests/fs/rig.h"

static struct rig r;

static void put_record(const char *key, struct fs_record record)
{
    scoped_buf attrs = {};
    fs_record_write(&record, &attrs);
    (void)fake_put(&r.kv, key, "");
    (void)fake_put_attrs(&r.kv, key, buf_bytes(&attrs));
    rig_run(&r);
}

static void put_as_role(const char *key)
{
    struct fs_record record = {};
    scoped_buf mark = {};
    role_mark_set(&record, ROLE_MARK_KEY, &mark);
    put_record(key, record);
}

static uint32_t mode_of(const char *path)
{
    struct fuse_attr attr;
    EXPECT_INT(rig_getattr(&r, rig_walk(&r, path), &attr), 0);
    return attr.mode & 0777;
}

TEST(role_paths, an_old_directory_stays_open_but_a_move_into_it_opens_nothing)
{
    uint64_t made, app;
    rig_begin(&r, "");
    fs_assume_authentication(r.fs, true);
    put_record("/old/",
               (struct fs_record){.given = FS_GIVEN_MODE, .mode = 0755});
    const uint64_t old = rig_walk(&r, "old");
    EXPECT_INT(rig_mkdir(&r, old, "later", &made), 0);
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "app", &app), 0);
    put_as_role("/old/key");
    put_as_role("/old/later/key");
    put_as_role("/app/db/key");
    EXPECT_INT(mode_of("old/key"), 0644);
    EXPECT_INT(mode_of("old/later/key"), 0644);
    EXPECT_INT(mode_of("app/db/key"), 0600);

    EXPECT_INT(rig_rename(&r, app, "db", old, "db", 0), EXDEV);
    EXPECT_INT(rig_rename(&r, FUSE_ROOT_ID, "app", old, "app", 0), 0);
    EXPECT_INT(mode_of("old/app/db/key"), 0600);
    rig_end(&r);
}
