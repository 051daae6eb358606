/* LOOKUP, GETATTR, FORGET: what there is. */

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>

#include "fs/notify/replay.h"
#include "tests/fs/rig.h"

/* A "no such file" out of a store that has not been heard does real damage. */
TEST(lookup, answers_when_the_store_does)
{
    static struct rig r;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/color", "green");
    r.kv.hold = true;
    (void)rig_ask(&r, FUSE_LOOKUP, FUSE_ROOT_ID, NULL, 0, "color", 6);
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there); /* the store has not answered */
    r.kv.hold = false;
    rig_run(&r);
    const struct rig_reply *reply = rig_reply(&r);
    EXPECT(reply->there);
    EXPECT_INT(reply->error, 0);
    struct fuse_entry_out e;
    memcpy(&e, reply->body, sizeof e);
    EXPECT_INT(e.nodeid, fake_get(&r.kv, "/color")->ino);
    EXPECT_INT(e.attr.ino, e.nodeid);
    EXPECT_INT(e.attr.size, 5);
    EXPECT_INT(e.attr.mode, S_IFREG | 0644);
    EXPECT_INT(e.attr.nlink, 1);
    EXPECT_INT(e.entry_valid, 0);
    EXPECT_INT(e.attr_valid, 0);
    EXPECT_INT((int64_t)e.attr.mtime * 1000000000 + e.attr.mtimensec,
               fake_get(&r.kv, "/color")->mtime_ns);
    rig_end(&r);
}

/* The kernel may end a system call with any of these answers. */
TEST(lookup, every_answer_is_confirmed)
{
    static struct rig r;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/color", "green");
    (void)rig_walk(&r, "d/color");
    EXPECT_INT(r.kv.linearizable, 2);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "colour", NULL), ENOENT);
    EXPECT_INT(r.kv.linearizable, 3);
    rig_end(&r);
}

static void move_d(struct fake_kv *f)
{
    (void)fake_move(f, "/d/", "/e/", true, false);
}

/* Through a descriptor, a name is one in that directory, not in whichever has
 * its old name. */
TEST(lookup, follows_its_directory)
{
    static struct rig r;
    struct fuse_entry_out entry;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/", "");
    (void)fake_put(&r.kv, "/d/f", "1");
    const uint64_t d = rig_walk(&r, "d");
    r.kv.hold = true;
    (void)rig_ask(&r, FUSE_LOOKUP, d, NULL, 0, "f", 2);
    rig_run(&r);
    move_d(&r.kv);
    r.kv.hold = false;
    rig_run(&r);
    EXPECT_INT(rig_reply(&r)->error, 0);
    (void)fake_delete(&r.kv, "/e/f");
    (void)fake_delete(&r.kv, "/e/");
    (void)fake_put(&r.kv, "/e/f", "2");
    EXPECT_INT(rig_lookup(&r, d, "f", &entry), ENOENT);
    EXPECT_INT(rig_mkdir(&r, d, "g", NULL), ENOENT);
    rig_end(&r);
}

/* The kernel asks twice for a cached name whose look-up fails. */
TEST(lookup, a_cached_name_times_out_once)
{
    static struct rig r;
    rig_begin(&r, "timeout=250ms");
    (void)fake_put(&r.kv, "/k", "1");
    (void)rig_walk(&r, "k");
    r.kv.hold = true;
    (void)rig_ask(&r, FUSE_LOOKUP, FUSE_ROOT_ID, NULL, 0, "k", 2);
    rig_run(&r);
    rig_pass(&r, 260);
    EXPECT_INT(rig_reply(&r)->error, ETIMEDOUT);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "k", NULL), ETIMEDOUT);
    r.kv.hold = false;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "k", NULL), 0);
    rig_end(&r);
}

static void stay_busy(struct fs_crew *crew, struct fs_helper *h)
{
    (void)crew;
    (void)h;
}

/* While a replay has the rename mutex, the kernel cannot move a directory to
 * the name that it is told. It tries twice. */
TEST(lookup, the_second_walk_to_a_moved_directory_needs_no_lock)
{
    static struct rig r;
    static struct fs_crew crew = {.perform = stay_busy};
    struct fuse_entry_out entry;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/f", "1");
    const uint64_t d = rig_walk(&r, "d");
    fs_replay_begin(r.fs, &crew);
    move_d(&r.kv);
    EXPECT_INT(rig_walk(&r, "e"), d);
    (void)rig_ask(&r, FUSE_LOOKUP, FUSE_ROOT_ID, NULL, 0, "e", 2);
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there); /* the replay may finish */
    rig_pass(&r, 150);
    memcpy(&entry, rig_reply(&r)->body, sizeof entry);
    EXPECT(entry.nodeid != d);
    EXPECT_INT(entry.attr.ino, d);
    EXPECT_TEXT(rig_list(&r, entry.nodeid, 4096, false), "./ ../ f");
    fs_replay_end(r.fs);
    rig_end(&r);
}

/* Without a quorum "no such file" would be a lie. */
TEST(lookup, no_quorum_is_a_timeout)
{
    static struct rig r;
    rig_begin(&r, "");
    rig_lose_leader(&r);
    r.kv.fail = ST_NO_LEADER;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "color", NULL), ETIMEDOUT);
    r.kv.fail = ST_CORRUPT;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "color", NULL), EIO);
    r.kv.fail = ST_DENIED;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "color", NULL), EACCES);
    rig_end(&r);
}

TEST(lookup, the_directory_wins_the_name)
{
    static struct rig r;
    rig_begin(&r, "");
    struct fuse_entry_out file;
    struct fuse_entry_out directory;
    struct fuse_entry_out value;
    (void)fake_put(&r.kv, "/a", "v");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "a", &file), 0);
    EXPECT(S_ISREG(file.attr.mode));
    (void)fake_put(&r.kv, "/a/b", "w");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "a", &directory), 0);
    EXPECT(S_ISDIR(directory.attr.mode));
    EXPECT_INT(directory.attr.nlink, 1);
    EXPECT(directory.nodeid != file.nodeid); /* another inode */
    EXPECT_INT(rig_lookup(&r, directory.nodeid, "%value", &value), 0);
    EXPECT_INT(value.nodeid, file.nodeid); /* the same life */
    EXPECT_INT(rig_lookup(&r, directory.nodeid, "b", NULL), 0);
    /* And back. */
    (void)fake_delete(&r.kv, "/a/b");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "a", &value), 0);
    EXPECT_INT(value.nodeid, file.nodeid);
    rig_end(&r);
}

TEST(lookup, names_that_no_key_has)
{
    static struct rig r;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/A", "v");
    char name[300];
    memset(name, 'x', sizeof name);
    name[255] = 0;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "%41", NULL), ENOENT);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "%value", NULL), ENOENT);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, name, NULL), ENOENT);
    name[255] = 'x';
    name[256] = 0;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, name, NULL), ENAMETOOLONG);
    EXPECT_INT(rig_lookup(&r, 4711, "a", NULL), ESTALE);
    rig_end(&r);
}

/* A directory's marker is the directory itself; with a value it is also a
 * file in it. */
TEST(lookup, markers)
{
    static struct rig r;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/", "");
    const uint64_t d = rig_walk(&r, "d");
    EXPECT_INT(rig_lookup(&r, d, "%", NULL), ENOENT);
    EXPECT_TEXT(rig_list(&r, d, 4096, false), "./ ../");
    (void)fake_put(&r.kv, "/d/", "x");
    EXPECT_INT(rig_lookup(&r, d, "%", NULL), 0);
    EXPECT_TEXT(rig_list(&r, d, 4096, false), "./ ../ %");
    rig_end(&r);
}

/* An inode number seen twice for two lives makes tools take one file for
 * another. */
TEST(lookup, another_life_is_another_inode)
{
    static struct rig r;
    rig_begin(&r, "");
    struct fuse_entry_out first;
    struct fuse_entry_out second;
    struct fuse_attr attr;
    (void)fake_put(&r.kv, "/k", "1");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "k", &first), 0);
    (void)fake_put(&r.kv, "/k", "22");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "k", &second), 0);
    EXPECT_INT(second.nodeid, first.nodeid);
    EXPECT(second.attr.mtime * 1000000000 + second.attr.mtimensec >
           first.attr.mtime * 1000000000 + first.attr.mtimensec);
    (void)fake_delete(&r.kv, "/k");
    (void)fake_put(&r.kv, "/k", "333");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "k", &second), 0);
    EXPECT(second.nodeid != first.nodeid);
    EXPECT_INT(rig_getattr(&r, first.nodeid, &attr), 0);
    EXPECT_INT(attr.nlink, 0);
    EXPECT_INT(rig_getattr(&r, second.nodeid, &attr), 0);
    EXPECT_INT(attr.size, 3);
    rig_end(&r);
}

/* A foreign store has neither numbers nor times. */
TEST(lookup, store_without_extensions)
{
    static struct rig r;
    rig_begin(&r, "");
    r.kv.server = FAKE_ETCD;
    struct fuse_entry_out first;
    struct fuse_entry_out second;
    (void)fake_put(&r.kv, "/k", "1");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "k", &first), 0);
    EXPECT(first.nodeid > FUSE_ROOT_ID);
    (void)fake_put(&r.kv, "/k", "22");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "k", &second), 0);
    EXPECT_INT(second.nodeid, first.nodeid);
    EXPECT(second.attr.mtime * 1000000000 + second.attr.mtimensec >
           first.attr.mtime * 1000000000 + first.attr.mtimensec);
    (void)fake_put(&r.kv, "/d/x", "1");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "d", &first), 0);
    EXPECT(first.attr.ino != 0);
    rig_end(&r);
}

/* What the kernel has forgotten may be freed, and nothing else. */
TEST(lookup, forgotten_when_all_lookups_are)
{
    static struct rig r;
    rig_begin(&r, "");
    struct fuse_attr attr;
    (void)fake_put(&r.kv, "/k", "1");
    const uint64_t node = rig_walk(&r, "k");
    EXPECT_INT(rig_walk(&r, "k"), node);
    rig_forget(&r, node, 1);
    EXPECT_INT(rig_getattr(&r, node, &attr), 0);
    const struct {
        struct fuse_batch_forget_in head;
        struct fuse_forget_one one[2];
    } batch = {.head = {.count = 2},
               .one = {{.nodeid = node, .nlookup = 1},
                       {.nodeid = 4711, .nlookup = 5}}};
    (void)rig_ask(&r, FUSE_BATCH_FORGET, 0, &batch, sizeof batch, NULL, 0);
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there);
    EXPECT_INT(rig_getattr(&r, node, &attr), ESTALE);
    rig_forget(&r, node, 99); /* no harm */
    rig_forget(&r, FUSE_ROOT_ID, 1);
    EXPECT_INT(rig_getattr(&r, FUSE_ROOT_ID, &attr), 0);
    rig_end(&r);
}

/* A node that is open outlives being forgotten. */
TEST(lookup, open_files_survive_forgetting)
{
    static struct rig r;
    rig_begin(&r, "");
    uint64_t h;
    (void)fake_put(&r.kv, "/k", "1");
    const uint64_t node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &h), 0);
    rig_forget(&r, node, 1);
    EXPECT_TEXT(rig_read_text(&r, node, h), "1");
    EXPECT_INT(rig_release(&r, node, h), 0);
    rig_end(&r);
}

/* Keys made elsewhere have the mount's modes, which hold for all but root. */
TEST(lookup, permissions_by_mode)
{
    static struct rig r;
    rig_begin(&r, "fmode=0640,dmode=0750,uid=7,gid=8");
    uint64_t h;
    (void)fake_put(&r.kv, "/d/k", "1");
    const uint64_t node = rig_walk(&r, "d/k");
    r.uid = 1000;
    r.gid = 1000;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "d", NULL), EACCES);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &h), EACCES);
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "e", NULL), EACCES);
    r.gid = 8;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "d", NULL), 0);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &h), 0);
    EXPECT_INT(rig_release(&r, node, h), 0);
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &h), EACCES);
    EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "d"), EACCES);
    r.uid = 7;
    EXPECT_INT(rig_open(&r, node, O_RDWR, &h), 0);
    EXPECT_INT(rig_release(&r, node, h), 0);
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "e", NULL), 0);
    rig_end(&r);
}

/* The kernel would have to move a directory that it knows below the alias, and
 * cannot: the locks that made the alias necessary are still taken. */
TEST(lookup, directories_in_an_alias_get_aliases)
{
    static struct rig r;
    struct fuse_entry_out e;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/sub/f", "1");
    const uint64_t sub = rig_walk(&r, "d/sub");
    struct fs_node *alias =
        fs_node_alias(r.fs, fs_node_of(r.fs, rig_walk(&r, "d")), FUSE_ROOT_ID);
    alias->lookups++;
    EXPECT_INT(rig_lookup(&r, alias->id, "sub", &e), 0);
    EXPECT(e.nodeid != sub);
    EXPECT_INT(e.attr.ino, sub);
    EXPECT_INT(rig_lookup(&r, e.nodeid, "f", NULL), 0);
    EXPECT_TEXT(rig_list(&r, alias->id, 4096, true), "./ ../ sub/");
    EXPECT_INT(fs_node_of(r.fs, sub)->lookups, 1);
    rig_end(&r);
}

static int holds(uint32_t thread)
{
    (void)thread;
    return FS_DOES_WATCH | FS_DOES_HOLD;
}

/* The replay waits for the lock that both walks hold. An alias would end the
 * wait too, but its watchers would get no events. */
TEST(lookup, a_watcher_waits_for_a_move_by_way_of_a_link)
{
    static struct rig r;
    static struct fs_crew crew = {.perform = stay_busy};
    struct fuse_entry_out e;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/f", "1");
    const uint64_t d = rig_walk(&r, "d");
    r.fs->system.doing = holds;
    fs_replay_begin(r.fs, &crew);
    move_d(&r.kv);
    rig_run(&r);
    EXPECT_INT(rig_walk(&r, "e"), d); /* the kernel fails to move it */
    for (int i = 0; i < 2; i++) { /* a revalidation discards the first link */
        EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "e", &e), 0);
        EXPECT(S_ISLNK(e.attr.mode));
    }
    (void)rig_ask(&r, FUSE_READLINK, e.nodeid, NULL, 0, NULL, 0);
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there);
    r.fs->replay->helpers[0].op->told = true;
    fs_replay_done(r.fs, &r.fs->replay->helpers[0]);
    const struct rig_reply *reply = rig_reply(&r);
    EXPECT(reply->there && reply->size == 1 && reply->body[0] == 'e');
    EXPECT_INT(rig_walk(&r, "e"), d);
    fs_replay_end(r.fs);
    rig_end(&r);
}

static int gives_name(uint32_t thread)
{
    (void)thread;
    return FS_DOES_NAME;
}

/* A rename has one retry for both of its names, and holds the locks that a move
 * needs. If one name had two inodes, the kernel would rename it onto itself. */
TEST(lookup, a_rename_gets_one_alias_for_each_moved_directory)
{
    static struct rig r;
    static struct fs_crew crew = {.perform = stay_busy};
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/", "");
    (void)fake_put(&r.kv, "/d/sub/", "");
    const uint64_t d = rig_walk(&r, "d");
    const uint64_t sub = rig_walk(&r, "d/sub");
    r.fs->system.doing = gives_name;
    fs_replay_begin(r.fs, &crew);
    move_d(&r.kv);
    rig_run(&r);
    const uint64_t d_alias = rig_walk(&r, "e");
    const uint64_t sub_alias = rig_walk(&r, "e/sub");
    EXPECT(d_alias != d && sub_alias != sub);
    EXPECT_INT(rig_walk(&r, "e"), d_alias);
    EXPECT_INT(rig_walk(&r, "e/sub"), sub_alias);
    (void)fake_move(&r.kv, "/e/", "/f/", true, false);
    rig_run(&r);
    const uint64_t next = rig_walk(&r, "f");
    EXPECT(next != d && next != d_alias);
    fs_replay_end(r.fs);
    rig_end(&r);
}

/* With one inode for both names, the kernel would report success at once. Two
 * machines could then both claim a job by renaming it. */
TEST(lookup, a_file_that_moves_between_the_lookups_of_a_rename_has_two_inodes)
{
    static struct rig r;
    static struct fs_crew crew = {.perform = stay_busy};
    for (int replays = 0; replays < 2; replays++) {
        rig_begin(&r, replays ? "" : "events=off");
        (void)fake_put(&r.kv, "/todo", "job");
        r.fs->system.doing = gives_name;
        if (replays) {
            fs_replay_begin(r.fs, &crew);
        }
        const uint64_t job = rig_walk(&r, "todo");
        (void)fake_move(&r.kv, "/todo", "/done", false, false);
        rig_run(&r);
        EXPECT(rig_walk(&r, "done") != job);
        EXPECT(rig_walk(&r, "done") != job); /* after a failed revalidation */
        EXPECT_INT(
            rig_rename(&r, FUSE_ROOT_ID, "todo", FUSE_ROOT_ID, "done", 0),
            ENOENT);
        r.fs->system.doing = holds;
        EXPECT_INT(rig_walk(&r, "done"), job);
        if (replays) {
            fs_replay_end(r.fs);
        }
        rig_end(&r);
    }
}

/* A hidden process is treated like a rename, but a watch on a second inode
 * would get no events. */
TEST(lookup, a_moved_file_keeps_its_inode_unless_the_caller_saw_its_old_name)
{
    static struct rig r;
    static struct fs_crew crew = {.perform = stay_busy};
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/tmp", "1");
    r.fs->system.doing = gives_name;
    fs_replay_begin(r.fs, &crew);
    const uint64_t file = rig_walk(&r, "tmp");
    (void)fake_move(&r.kv, "/tmp", "/conf", false, false);
    rig_run(&r);
    r.pid = PID_B;
    EXPECT_INT(rig_walk(&r, "conf"), file);
    EXPECT_INT(rig_walk(&r, "conf"), file);
    fs_replay_end(r.fs);
    rig_end(&r);
}

/* No replay moves a directory to a name that no program has seen, although an
 * earlier one may have given it to the kernel. */
TEST(lookup, the_second_walk_of_a_rename_gets_an_alias_without_a_replay)
{
    static struct rig r;
    static struct fs_crew crew = {.perform = stay_busy};
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/", "");
    const uint64_t d = rig_walk(&r, "d");
    move_d(&r.kv);
    rig_run(&r);
    r.fs->system.doing = gives_name;
    fs_replay_begin(r.fs, &crew);
    EXPECT_INT(rig_walk(&r, "e"), d); /* the kernel fails to move it */
    EXPECT(rig_walk(&r, "e") != d);
    fs_replay_end(r.fs);
    rig_end(&r);
}
