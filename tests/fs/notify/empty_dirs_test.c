/* Directories whose last key has gone (fs/notify/empty_dirs.h), with a crew
 * whose looks the test answers. */

#include "fs/notify/empty_dirs.h"
#include "fs/notify/replay.h"
#include "tests/fs/rig.h"

static struct rig r;
static size_t looks;

static void look(struct fs_crew *crew, struct fs_look *what)
{
    (void)crew;
    (void)what;
    looks++;
}

static void perform(struct fs_crew *crew, struct fs_helper *h)
{
    (void)crew;
    (void)h; /* it stays busy */
}

static void let_time_pass(void)
{
    rig_run(&r);
    fs_on_time(r.fs, r.fs->now_ns + 1);
}

static bool is_shown(void)
{
    return fs_node_find(r.fs, true, bytes_of("/d/")) != NULL;
}

/* Danger: somebody enters while the directory has a key again, and loses it by
 * a look that had passed him before. */
TEST(linger, a_look_counts_not_for_a_directory_that_had_a_key_since)
{
    static struct fs_crew crew = {.perform = perform, .look = look};
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/f", "1");
    (void)rig_walk(&r, "d");
    fs_replay_begin(r.fs, &crew);
    (void)fake_delete(&r.kv, "/d/f");
    let_time_pass();
    EXPECT_INT(looks, 1);
    (void)fake_put(&r.kv, "/d/f", "2");
    (void)fake_delete(&r.kv, "/d/f");
    let_time_pass();
    fs_linger_looked(r.fs); /* nobody held it */
    EXPECT(is_shown());
    EXPECT_INT(looks, 2);
    fs_linger_looked(r.fs);
    EXPECT(!is_shown());
    fs_replay_end(r.fs);
    rig_end(&r);
}
