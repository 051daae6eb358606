/* The inode table with hard links (fs-F49), under transactions that change
 * several names at once. No single system call can make those. */

#include <fcntl.h>

#include "lib/kv/links.h"
#include "tests/fs/rig.h"
#include "tests/lib/kv/link_model.h"

static struct rig r;
static struct link_model model;
static struct prng chance;
static int steps;

static void step(void)
{
    struct kv_op ops[LINK_OPS_MAX];
    (void)fake_apply(
        &r.kv, ops, link_model_step(&model, fake_accepts, &r.kv, &chance, ops));
    steps++;
}

static void miss_history(struct rig *rig)
{
    for (int i = 0; i < 4; i++) {
        step();
    }
    fake_compact(&rig->kv);
}

/* Looks up some of the names, and forgets some of their inodes. */
static void expect_model(void)
{
    uint64_t nodes[LINK_KEYS] = {0};
    for (size_t x = 0; x < LINK_KEYS; x++) {
        if (model.inode[x] != 0 && prng_next(&chance) % 2 == 0) {
            nodes[x] = rig_walk(&r, link_keys[x] + 1);
        }
    }
    for (size_t x = 0; x < LINK_KEYS; x++) {
        struct fuse_attr attr;
        uint32_t count = 0;
        if (nodes[x] == 0) {
            continue;
        }
        for (size_t y = 0; y < LINK_KEYS; y++) {
            const bool same = model.inode[x] == model.inode[y];
            count += same;
            EXPECT(nodes[y] == 0 || (nodes[x] == nodes[y]) == same);
        }
        EXPECT_INT(rig_getattr(&r, nodes[x], &attr), 0);
        EXPECT_INT(attr.nlink, count);
        EXPECT_INT(attr.size, model.size[model.inode[x]]);
    }
    const uint64_t forgotten = nodes[prng_next(&chance) % LINK_KEYS];
    if (forgotten != 0) {
        rig_forget(&r, forgotten, UINT32_MAX);
    }
}

TEST(links, names_are_one_inode_through_transactions_and_handovers)
{
    prng_init(&chance, test_seed());
    rig_begin(&r, "");
    while (steps < LINK_STEPS - 5) {
        const uint64_t choice = prng_next(&chance) % 20;
        if (choice < 2) {
            rig_hand_over(&r, choice == 0 ? miss_history : NULL);
        }
        step();
        rig_run(&r);
        expect_model();
        rig_run(&r);
    }
    rig_end(&r);
}

/* Roles and inotify events depend on the name that is written. */
TEST(links, a_descriptor_writes_to_its_own_name_after_a_handover)
{
    const struct kv_op link = {
        .type = KV_OP_MOVE,
        .move = {bytes_of("/f"), bytes_of("/g"), .link = true}};
    uint64_t handle = 0;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/f", "v");
    (void)fake_apply(&r.kv, &link, 1);
    const uint64_t node = rig_walk(&r, "f");
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &handle), 0);
    (void)rig_walk(&r, "g");
    rig_hand_over(&r, NULL);
    EXPECT_INT(rig_write(&r, node, handle, 0, "w", 0), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_INT(kv_item_link(fake_get(&r.kv, "/f")).cause, KV_LINK_DIRECT);
    rig_end(&r);
}

TEST(links, are_refused_beyond_the_limit)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/f", "v");
    const struct fuse_link_in in = {.oldnodeid = rig_walk(&r, "f")};
    for (int i = 1; i <= 256; i++) {
        const char name[] = {(char)('a' + i / 16), (char)('a' + i % 16), 0};
        EXPECT_INT(rig_call(&r, FUSE_LINK, FUSE_ROOT_ID, &in, sizeof in, name,
                            sizeof name)
                       ->error,
                   i < 256 ? 0 : EMLINK);
    }
    rig_end(&r);
}
