/* Which version a reader gets if the file changes during its read. */

#include <fcntl.h>

#include "tests/fs/rig.h"

TEST(follow, a_reader_keeps_its_version_if_a_rewrite_overtakes_an_append)
{
    static struct rig r;
    uint64_t handle;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "0123456789");
    const uint64_t node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &handle), 0);
    EXPECT_TEXT(rig_read_text(&r, node, handle), "0123456789");
    EXPECT_INT(rig_pread(&r, node, handle, 10, 8)->size, 0);
    (void)fake_put(&r.kv, "/k", "0123456789ab");
    rig_pass(&r, 100);

    const struct fuse_read_in last_block = {.fh = handle,
                                            .offset = 8,
                                            .size = 8,
                                            .read_flags = FUSE_READ_LOCKOWNER,
                                            .lock_owner = 1};
    r.kv.hold = true;
    (void)rig_ask(&r, FUSE_READ, node, &last_block, sizeof last_block, NULL, 0);
    rig_run(&r);
    (void)fake_put(&r.kv, "/k", "short");
    rig_run(&r);
    r.kv.hold = false;
    rig_run(&r);

    EXPECT_INT(rig_reply(&r)->size, 2);
    EXPECT_INT(rig_pread(&r, node, handle, 1, 1)->body[0], '1');
    EXPECT_INT(rig_release(&r, node, handle), 0);
    rig_end(&r);
}
