/* Another mount swaps two directories while a call in one of them has a request
 * in flight. As on a local disk, the call stays in its own directory. After
 * ESTALE the kernel repeats it. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#include "tests/fs/rig.h"

static struct rig r;
static uint64_t d;

static void swap(struct fake_kv *f)
{
    (void)fake_move(f, "/d/", "/aside/", true, false);
    (void)fake_move(f, "/e/", "/d/", true, false);
    (void)fake_move(f, "/aside/", "/e/", true, false);
}

static void begin(bool markers, void (*elsewhere)(struct fake_kv *))
{
    rig_begin(&r, "");
    if (markers) {
        (void)fake_put(&r.kv, "/d/", "");
        (void)fake_put(&r.kv, "/e/", "");
    }
    (void)fake_put(&r.kv, "/d/k", "own");
    (void)fake_put(&r.kv, "/e/k", "other");
    d = rig_walk(&r, "d");
    (void)rig_walk(&r, "d/k");
    r.kv.before_txn = elsewhere;
}

#define EXPECT_DONE(call)                                                      \
    do {                                                                       \
        const int error = (call);                                              \
        EXPECT_INT(error == ESTALE ? (call) : error, 0);                       \
    } while (0)

TEST(swap, unlink_removes_the_file_of_its_own_directory)
{
    for (int markers = 0; markers < 2; markers++) {
        begin(markers, swap);
        EXPECT_DONE(rig_unlink(&r, d, "k"));
        EXPECT_TEXT(rig_value(&r, "/d/k"), "other");
        EXPECT_TEXT(rig_value(&r, "/e/k"), "-");
        rig_end(&r);
    }
}

TEST(swap, rename_moves_the_file_of_its_own_directory)
{
    for (int markers = 0; markers < 2; markers++) {
        begin(markers, swap);
        EXPECT_DONE(rig_rename(&r, d, "k", d, "l", 0));
        EXPECT_TEXT(rig_value(&r, "/d/k"), "other");
        EXPECT_TEXT(rig_value(&r, "/e/l"), "own");
        rig_end(&r);
    }
}

TEST(swap, rmdir_removes_the_subdirectory_of_its_own_directory)
{
    begin(true, swap);
    (void)fake_put(&r.kv, "/d/s/", "");
    (void)fake_put(&r.kv, "/e/s/", "");
    (void)rig_walk(&r, "d/s");
    EXPECT_DONE(rig_rmdir(&r, d, "s"));
    EXPECT_TEXT(rig_value(&r, "/d/s/"), "");
    EXPECT_TEXT(rig_value(&r, "/e/s/"), "-");
    rig_end(&r);
}

TEST(swap, mkdir_stays_in_its_own_directory)
{
    for (int markers = 0; markers < 2; markers++) {
        uint64_t made;
        begin(markers, swap);
        EXPECT_DONE(rig_mkdir(&r, d, "s", &made));
        EXPECT_TEXT(rig_value(&r, "/d/s/"), "-");
        EXPECT_TEXT(rig_value(&r, "/e/s/"), "");
        rig_end(&r);
    }
}

TEST(swap, a_new_file_is_published_in_its_own_directory)
{
    for (int markers = 0; markers < 2; markers++) {
        uint64_t node;
        uint64_t handle;
        begin(markers, swap);
        EXPECT_INT(rig_create(&r, d, "new", O_WRONLY, &node, &handle), 0);
        EXPECT_INT(rig_write(&r, node, handle, 0, "text", O_WRONLY), 0);
        EXPECT_INT(rig_fsync(&r, node, handle), 0);
        EXPECT_INT(rig_release(&r, node, handle), 0);
        EXPECT_TEXT(rig_value(&r, "/d/new"), "-");
        EXPECT_TEXT(rig_value(&r, "/e/new"), "text");
        rig_end(&r);
    }
}

static int set_mode(uint64_t node)
{
    const struct fuse_setattr_in in = {.valid = FATTR_MODE, .mode = 0700};
    return rig_call(&r, FUSE_SETATTR, node, &in, sizeof in, NULL, 0)->error;
}

static int set_xattr(uint64_t node)
{
    static const char name_and_value[] = "user.a\0v";
    const struct fuse_setxattr_in in = {.size = 1};
    return rig_call(&r, FUSE_SETXATTR, node, &in, FUSE_COMPAT_SETXATTR_IN_SIZE,
                    name_and_value, sizeof name_and_value - 1)
        ->error;
}

static bool has_attributes(const char *key)
{
    const struct kv_item *v = fake_get(&r.kv, key);
    return v != NULL && v->attrs.size > 0;
}

TEST(swap, attributes_are_set_in_their_own_directory)
{
    static const char *const cases[][3] = {{"d/k", "/e/k", "/d/k"},
                                           {"d/s", "/e/s/", "/d/s/"},
                                           {"d", "/e/", "/d/"}};
    for (size_t i = 0; i < 4 * count_of(cases); i++) {
        const char *const *one = cases[i / 4];
        const bool markers = (i & 1) != 0;
        int (*const set)(uint64_t) = (i & 2) != 0 ? set_mode : set_xattr;
        begin(markers, swap);
        (void)fake_put(&r.kv, markers ? "/d/s/" : "/d/s/k", "");
        (void)fake_put(&r.kv, markers ? "/e/s/" : "/e/s/k", "");
        const uint64_t node = rig_walk(&r, one[0]);
        EXPECT_DONE(set(node));
        EXPECT(has_attributes(one[1]));
        EXPECT(!has_attributes(one[2]));
        rig_end(&r);
    }
}

/* No key stands for the directory that holds the rest of a long name. */
TEST(swap, a_file_with_a_long_name_is_published_in_its_own_directory)
{
    char first[256] = "%+";
    char own[300];
    char other[300];
    memset(first + 2, 'x', sizeof first - 3);
    (void)snprintf(own, sizeof own, "/e/%srest", first + 2);
    (void)snprintf(other, sizeof other, "/d/%srest", first + 2);
    for (int markers = 0; markers < 2; markers++) {
        uint64_t in;
        uint64_t node;
        uint64_t handle;
        begin(markers, swap);
        EXPECT_INT(rig_mkdir(&r, d, first, &in), 0);
        EXPECT_INT(rig_create(&r, in, "rest", O_WRONLY, &node, &handle), 0);
        EXPECT_INT(rig_write(&r, node, handle, 0, "text", O_WRONLY), 0);
        EXPECT_INT(rig_fsync(&r, node, handle), 0);
        EXPECT_INT(rig_release(&r, node, handle), 0);
        EXPECT_TEXT(rig_value(&r, other), "-");
        EXPECT_TEXT(rig_value(&r, own), "text");
        rig_end(&r);
    }
}

static void recreate(struct fake_kv *f)
{
    (void)fake_delete(f, "/d/k");
    (void)fake_delete(f, "/d/");
    (void)fake_put(f, "/d/", "");
}

TEST(swap, mkdir_fails_in_a_directory_that_is_recreated_meanwhile)
{
    uint64_t made;
    begin(true, recreate);
    const int error = rig_mkdir(&r, d, "s", &made);
    EXPECT_INT(error == ESTALE ? rig_mkdir(&r, d, "s", &made) : error, ENOENT);
    EXPECT_TEXT(rig_value(&r, "/d/s/"), "-");
    rig_end(&r);
}

static void replace_all_keys(struct fake_kv *f)
{
    (void)fake_put(f, "/d/between", "");
    (void)fake_delete(f, "/d/k");
    (void)fake_put(f, "/d/k", "new");
}

/* New keys alone are no reason to fail: the directory is still the same. */
TEST(swap, calls_succeed_in_a_directory_whose_keys_are_all_new)
{
    uint64_t made;
    begin(false, replace_all_keys);
    EXPECT_INT(rig_mkdir(&r, d, "s", &made), 0);
    r.kv.before_txn = replace_all_keys;
    EXPECT_INT(rig_unlink(&r, d, "k"), 0);
    EXPECT_TEXT(rig_value(&r, "/d/s/"), "");
    EXPECT_TEXT(rig_value(&r, "/d/k"), "-");
    rig_end(&r);
}

static void delete_common_key(struct fake_kv *f)
{
    (void)fake_delete(f, "/e/k");
}

/* The first transaction finds that the two are not files. */
static void delete_before_the_second(struct fake_kv *f)
{
    f->before_txn = delete_common_key;
}

TEST(swap, an_exchange_succeeds_although_a_file_is_deleted_meanwhile)
{
    begin(true, delete_before_the_second);
    EXPECT_INT(
        rig_rename(&r, FUSE_ROOT_ID, "d", FUSE_ROOT_ID, "e", RENAME_EXCHANGE),
        0);
    EXPECT_TEXT(rig_value(&r, "/d/k"), "-");
    EXPECT_TEXT(rig_value(&r, "/e/k"), "own");
    rig_end(&r);
}
