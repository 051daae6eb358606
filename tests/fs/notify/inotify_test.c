/* inotify on real mounts: the table of filesystem.md section 5, seen by
 * programs that know nothing of us. */

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/notify/replay.h"
#include "tests/fs/live.h"
#include "tests/fs/watcher.h"

static struct live l;
static struct watcher w;

#define ELSEWHERE(change)                                                      \
    do {                                                                       \
        live_lock(&l);                                                         \
        (void)(change);                                                        \
        live_unlock(&l);                                                       \
    } while (0)

static void begin(const char *options)
{
    live_prepare(&l);
    (void)fake_put(&l.kv, "/d/", "");
    (void)fake_put(&l.kv, "/d/old", "1");
    (void)fake_put(&l.kv, "/e/", "");
    live_begin(&l, 1, options);
    watcher_begin(&w, live_path(&l, 0, "d"));
}

static void end(void)
{
    watcher_end(&w);
    live_end(&l);
}

/* It gets no events from a descriptor whose name the kernel has dropped. */
static struct watcher watch_closes(void)
{
    const struct watcher closes = {.fd =
                                       inotify_init1(IN_CLOEXEC | IN_NONBLOCK)};
    EXPECT(inotify_add_watch(closes.fd, live_path(&l, 0, "d"),
                             IN_CLOSE_WRITE | IN_EXCL_UNLINK) >= 0);
    return closes;
}

TEST(inotify, key_created)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/k", "1"));
    EXPECT_EVENTS(&w, "CREATE k\nOPEN k\nMODIFY k\nCLOSE_WRITE k\n");
    EXPECT_TEXT(live_read(live_path(&l, 0, "d/k")), "1");
    end();
}

TEST(inotify, key_created_while_its_name_is_looked_up)
{
    begin("");
    struct pollfd p = {.fd = watch_closes().fd, .events = POLLIN};
    for (int i = 0; i < 200; i++) {
        char key[32];
        char events[4096];
        struct stat st;
        (void)snprintf(key, sizeof key, "/d/k%d", i);
        ELSEWHERE(fake_put(&l.kv, key, "1"));
        for (int j = 0; j < 10; j++) {
            EXPECT_INT(stat(live_path(&l, 0, key + 1), &st), 0);
        }
        EXPECT_INT(poll(&p, 1, 30000), 1);
        EXPECT(read(p.fd, events, sizeof events) > 0);
    }
    (void)close(p.fd);
    end();
}

/* The look-ups make the kernel drop the name that the replay has opened. */
TEST(inotify, key_changed_and_deleted_while_its_name_is_looked_up)
{
    begin("");
    struct pollfd p = {.fd = watch_closes().fd, .events = POLLIN};
    for (int i = 0; i < 200; i++) {
        char key[32];
        char events[4096];
        struct stat st;
        (void)snprintf(key, sizeof key, "/d/k%d", i / 2);
        live_lock(&l);
        (void)fake_put(&l.kv, key, "1");
        if (i % 2 == 1) {
            (void)fake_delete(&l.kv, key);
        }
        live_unlock(&l);
        for (int j = 0; j < 10 && i % 2 == 1; j++) {
            EXPECT_INT(stat(live_path(&l, 0, key + 1), &st), -1);
        }
        EXPECT_INT(poll(&p, 1, 30000), 1);
        EXPECT(read(p.fd, events, sizeof events) > 0);
    }
    (void)close(p.fd);
    end();
}

TEST(inotify, value_changed)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/old", "22"));
    EXPECT_EVENTS(&w, "OPEN old\nMODIFY old\nCLOSE_WRITE old\n");
    watcher_end(&w);
    watcher_begin(&w, live_path(&l, 0, "d/old"));
    ELSEWHERE(fake_put(&l.kv, "/d/old", "333"));
    EXPECT_EVENTS(&w, "OPEN\nMODIFY\nCLOSE_WRITE\n");
    struct stat st;
    EXPECT_INT(stat(live_path(&l, 0, "d/old"), &st), 0);
    EXPECT_INT(st.st_size, 3);
    end();
}

/* Danger: they are passed over as long as nobody knows of any, and stay so. */
TEST(inotify, keys_without_a_slash)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "unseen", "1"));
    watcher_end(&w);
    watcher_begin(&w, live_path(&l, 0, "%root"));
    ELSEWHERE(fake_put(&l.kv, "k", "1"));
    EXPECT_EVENTS(&w, "CREATE k\nOPEN k\nMODIFY k\nCLOSE_WRITE k\n");
    ELSEWHERE(fake_delete(&l.kv, "unseen"));
    EXPECT_EVENTS(&w, "DELETE unseen\n");
    end();
}

TEST(inotify, key_deleted)
{
    begin("");
    ELSEWHERE(fake_delete(&l.kv, "/d/old"));
    EXPECT_EVENTS(&w, "DELETE old\n");
    end();
}

/* Somebody has looked at the file before, and watches it. */
TEST(inotify, watched_file_deleted)
{
    begin("");
    watcher_end(&w);
    watcher_begin(&w, live_path(&l, 0, "d/old"));
    ELSEWHERE(fake_delete(&l.kv, "/d/old"));
    EXPECT_EVENTS(&w, "ATTRIB\nDELETE_SELF\nIGNORED\n");
    end();
}

TEST(inotify, directories_made_and_removed)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/sub/", ""));
    EXPECT_EVENTS(&w, "CREATE sub/\n");
    ELSEWHERE(fake_delete(&l.kv, "/d/sub/"));
    EXPECT_EVENTS(&w, "DELETE sub/\n");
    /* Implicit ones. */
    ELSEWHERE(fake_put(&l.kv, "/d/imp/x", "1"));
    EXPECT_EVENTS(&w, "CREATE imp/\n");
    EXPECT_TEXT(live_read(live_path(&l, 0, "d/imp/x")), "1");
    ELSEWHERE(fake_delete(&l.kv, "/d/imp/x"));
    EXPECT_EVENTS(&w, "DELETE imp/\n");
    end();
}

/* A file turns into a directory because a key appears below it, and back. */
TEST(inotify, file_turns_into_a_directory)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/old/x", "1"));
    EXPECT_EVENTS(&w, "DELETE old\nCREATE old/\n");
    EXPECT_TEXT(live_read(live_path(&l, 0, "d/old/%value")), "1");
    ELSEWHERE(fake_delete(&l.kv, "/d/old/x"));
    EXPECT_EVENTS(&w, "DELETE old/\nCREATE old\nOPEN old\n"
                      "MODIFY old\nCLOSE_WRITE old\n");
    EXPECT_TEXT(live_read(live_path(&l, 0, "d/old")), "1");
    end();
}

TEST(inotify, renamed_elsewhere)
{
    begin("");
    watcher_add(&w, live_path(&l, 0, "e"));
    ELSEWHERE(fake_move(&l.kv, "/d/old", "/d/new", false, true));
    EXPECT_EVENTS(&w, "MOVED_FROM old=1\nMOVED_TO new=1\n");
    ELSEWHERE(fake_move(&l.kv, "/d/new", "/e/new", false, true));
    EXPECT_EVENTS(&w, "MOVED_FROM new=1\nMOVED_TO new=1\n");
    EXPECT_TEXT(live_read(live_path(&l, 0, "e/new")), "1");
    end();
}

TEST(inotify, an_exchange_begins_with_its_source)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/k", "2"));
    EXPECT_EVENTS(&w, "CREATE k\nOPEN k\nMODIFY k\nCLOSE_WRITE k\n");
    ELSEWHERE(fake_exchange(&l.kv, "/d/k", "/d/old"));
    EXPECT_EVENTS(&w, "MOVED_FROM k=1\nMOVED_TO old=1\n"
                      "MOVED_FROM old=2\nMOVED_TO k=2\n");
    ELSEWHERE(fake_exchange(&l.kv, "/d/old", "/d/k"));
    EXPECT_EVENTS(&w, "MOVED_FROM old=1\nMOVED_TO k=1\n"
                      "MOVED_FROM k=2\nMOVED_TO old=2\n");
    end();
}

TEST(inotify, attributes_of_a_directory_that_was_never_looked_up)
{
    begin("");
    watcher_add(&w, live_path(&l, 0, ""));
    ELSEWHERE(fake_put(&l.kv, "/e/", ""));
    EXPECT_EVENTS(&w, "ATTRIB e/\n");
    end();
}

TEST(inotify, a_watched_empty_directory_gets_a_marker)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/sub/f", "1"));
    EXPECT_EVENTS(&w, "CREATE sub/\n");
    const int held = open(live_path(&l, 0, "d/sub"), O_PATH);
    ELSEWHERE(fake_delete(&l.kv, "/d/sub/f"));
    ELSEWHERE(fake_put(&l.kv, "/d/sub/", ""));
    EXPECT_EVENTS(&w, "ATTRIB sub/\n");
    EXPECT_INT(close(held), 0);
    end();
}

TEST(inotify, directory_renamed_elsewhere)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/sub/a", "1"));
    ELSEWHERE(fake_put(&l.kv, "/d/sub/b/c", "2"));
    EXPECT_EVENTS(&w, "CREATE sub/\n");
    watcher_add(&w, live_path(&l, 0, "d/sub"));
    ELSEWHERE(fake_move(&l.kv, "/d/sub/", "/d/moved/", true, false));
    EXPECT_EVENTS(&w, "MOVED_FROM sub/=1\nMOVED_TO moved/=1\nMOVE_SELF\n");
    EXPECT_TEXT(live_read(live_path(&l, 0, "d/moved/b/c")), "2");
    end();
}

/* As `mv e/in/sub e/in/z d/` does on a disk. */
TEST(inotify, a_prefix_moved_into_a_directory_brings_its_entries)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/e/in/sub/g", "1"));
    ELSEWHERE(fake_put(&l.kv, "/e/in/z", "2"));
    ELSEWHERE(fake_move(&l.kv, "/e/in/", "/d/", true, false));
    EXPECT_EVENTS(&w, "MOVED_TO sub/=1\nMOVED_TO z=2\n");
    EXPECT_TEXT(live_read(live_path(&l, 0, "d/old")), "1");
    EXPECT_TEXT(live_read(live_path(&l, 0, "d/sub/g")), "1");
    end();
}

TEST(inotify, moves_from_and_to_directories_that_were_never_looked_up)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/e/in/f", "1"));
    ELSEWHERE(fake_put(&l.kv, "/e/in/sub/g", "2"));
    ELSEWHERE(fake_put(&l.kv, "/e/out/deep/", ""));
    ELSEWHERE(fake_move(&l.kv, "/e/in/f", "/d/f", false, true));
    EXPECT_EVENTS(&w, "MOVED_TO f=1\n");
    ELSEWHERE(fake_move(&l.kv, "/e/in/sub/", "/d/sub/", true, false));
    EXPECT_EVENTS(&w, "MOVED_TO sub/=1\n");
    ELSEWHERE(fake_move(&l.kv, "/d/f", "/e/out/f", false, true));
    EXPECT_EVENTS(&w, "MOVED_FROM f=1\n");
    const int held = open(live_path(&l, 0, "d/sub"), O_PATH);
    watcher_add(&w, live_path(&l, 0, "d/sub"));
    ELSEWHERE(fake_move(&l.kv, "/d/sub/", "/e/out/deep/sub/", true, false));
    EXPECT_EVENTS(&w, "MOVED_FROM sub/=1\nMOVE_SELF\n");
    char link[64];
    char path[400] = "";
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", held);
    EXPECT(readlink(link, path, sizeof path - 1) > 0);
    EXPECT_TEXT(path, live_path(&l, 0, "e/out/deep/sub"));
    EXPECT_INT(close(held), 0);
    EXPECT_TEXT(live_read(live_path(&l, 0, "e/out/deep/sub/g")), "2");
    end();
}

static void pause_replays(bool paused)
{
    live_lock(&l);
    l.fs[0]->phase = paused ? FS_PHASE_DRAINING : FS_PHASE_SERVING;
    fs_replay_dispatch(l.fs[0]);
    live_unlock(&l);
}

TEST(inotify, moved_directory_that_is_looked_up_before_its_events)
{
    struct stat st;
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/sub/", ""));
    EXPECT_EVENTS(&w, "CREATE sub/\n");
    watcher_add(&w, live_path(&l, 0, "e"));
    pause_replays(true);
    ELSEWHERE(fake_move(&l.kv, "/d/sub/", "/e/sub/", true, false));
    EXPECT_INT(stat(live_path(&l, 0, "e/sub"), &st), 0);
    pause_replays(false);
    EXPECT_EVENTS(&w, "MOVED_FROM sub/=1\nMOVED_TO sub/=1\n");
    end();
}

/* Its watch ends with the move, so the events of its entries come first. */
TEST(inotify, directory_that_is_emptied_and_replaced_before_its_events)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/s/", ""));
    ELSEWHERE(fake_put(&l.kv, "/next/", ""));
    EXPECT_EVENTS(&w, "CREATE s/\n");
    pause_replays(true);
    ELSEWHERE(fake_delete(&l.kv, "/d/old"));
    ELSEWHERE(fake_delete(&l.kv, "/d/s/"));
    ELSEWHERE(fake_move(&l.kv, "/next/", "/d/", true, false));
    pause_replays(false);
    EXPECT_EVENTS(&w, "DELETE old\nDELETE s/\nATTRIB/\nDELETE_SELF\nIGNORED\n");
    end();
}

/* The kernel comes to know the open directory by this path, as getcwd() needs.
 */
static void expect_path(int fd, const char *wanted)
{
    char link[64];
    char path[400] = "";
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    for (int ms = 0; ms < 10000 && strcmp(path, wanted) != 0; ms++) {
        (void)usleep(1000);
        const ssize_t size = readlink(link, path, sizeof path - 1);
        path[size > 0 ? size : 0] = 0;
    }
    EXPECT_TEXT(path, wanted);
}

/* The replay of the mkdir takes the name away for a moment. */
TEST(inotify, directory_that_is_opened_before_its_creation_is_reported)
{
    begin("");
    pause_replays(true);
    ELSEWHERE(fake_put(&l.kv, "/d/sub/", ""));
    const int held = open(live_path(&l, 0, "d/sub"), O_PATH | O_CLOEXEC);
    pause_replays(false);
    EXPECT_EVENTS(&w, "CREATE sub/\n");
    expect_path(held, live_path(&l, 0, "d/sub"));
    EXPECT_INT(close(held), 0);
    end();
}

/* The replay of the rmdir must not take the new directory for the old one. */
TEST(inotify, recreated_directory_that_is_cached_before_its_events)
{
    struct stat st;
    begin("consistency=serializable");
    ELSEWHERE(fake_put(&l.kv, "/d/sub/", ""));
    EXPECT_EVENTS(&w, "CREATE sub/\n");
    EXPECT_INT(stat(live_path(&l, 0, "d/sub"), &st), 0);
    pause_replays(true);
    ELSEWHERE(fake_delete(&l.kv, "/d/sub/"));
    ELSEWHERE(fake_put(&l.kv, "/d/sub/", ""));
    EXPECT_INT(mkdir(live_path(&l, 0, "d/sub/first"), 0777), 0);
    const int held = open(live_path(&l, 0, "d/sub"), O_PATH | O_CLOEXEC);
    pause_replays(false);
    EXPECT_EVENTS(&w, "DELETE sub/\nCREATE sub/\n");
    EXPECT_INT(mkdir(live_path(&l, 0, "d/sub/second"), 0777), 0);
    EXPECT_INT(close(held), 0);
    end();
}

TEST(inotify, successor_of_a_moved_directory_that_is_cached_before_its_events)
{
    struct stat st;
    begin("consistency=serializable");
    pause_replays(true);
    ELSEWHERE(fake_put(&l.kv, "/d/sub/", ""));
    ELSEWHERE(fake_put(&l.kv, "/d/sub/old", ""));
    ELSEWHERE(fake_move(&l.kv, "/d/sub/", "/d/done/", true, false));
    ELSEWHERE(fake_put(&l.kv, "/d/sub/", ""));
    EXPECT_INT(stat(live_path(&l, 0, "d/sub"), &st), 0);
    pause_replays(false);
    EXPECT_EVENTS(
        &w, "CREATE sub/\nMOVED_FROM sub/=1\nMOVED_TO done/=1\nCREATE sub/\n");
    EXPECT_INT(stat(live_path(&l, 0, "d/done/old"), &st), 0);
    EXPECT_INT(stat(live_path(&l, 0, "d/sub/old"), &st), -1);
    end();
}

TEST(inotify, directory_without_a_marker_that_moves_into_a_new_one)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/e/sub/f", "1"));
    ELSEWHERE(fake_move(&l.kv, "/e/sub/", "/d/new/sub/", true, false));
    ELSEWHERE(fake_delete(&l.kv, "/d/old"));
    EXPECT_EVENTS(&w, "CREATE new/\nDELETE old\n");
    end();
}

/* The caller holds the lock that the kernel needs to move the directory. */
TEST(inotify, moved_directory_that_is_moved_on_before_its_events)
{
    char from[400];
    struct stat st;
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/sub/f", "1"));
    EXPECT_EVENTS(&w, "CREATE sub/\n");
    EXPECT_INT(stat(live_path(&l, 0, "d/sub/f"), &st), 0);
    (void)snprintf(from, sizeof from, "%s", live_path(&l, 0, "e/sub"));
    const int held = open(live_path(&l, 0, "d/sub"), O_PATH | O_CLOEXEC);
    pause_replays(true);
    ELSEWHERE(fake_move(&l.kv, "/d/sub/", "/e/sub/", true, false));
    EXPECT_INT(rename(from, live_path(&l, 0, "top")), 0);
    pause_replays(false);
    EXPECT_EVENTS(&w, "MOVED_FROM sub/=1\n");
    expect_path(held, live_path(&l, 0, "top"));
    EXPECT_INT(close(held), 0);
    EXPECT_TEXT(live_read(live_path(&l, 0, "top/f")), "1");
    end();
}

/* The replay cannot move the directory out of one that is inside it by now. */
TEST(inotify, moved_directory_that_gets_its_old_parent_before_its_events)
{
    char from[400];
    struct stat st;
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/e/sub/f", "1"));
    EXPECT_INT(stat(live_path(&l, 0, "e/sub/f"), &st), 0);
    (void)snprintf(from, sizeof from, "%s", live_path(&l, 0, "e"));
    pause_replays(true);
    ELSEWHERE(fake_move(&l.kv, "/e/sub/", "/d/sub/", true, false));
    EXPECT_INT(rename(from, live_path(&l, 0, "d/sub/e")), 0);
    pause_replays(false);
    EXPECT_EVENTS(&w, "MOVED_TO sub/=1\n");
    EXPECT_INT(stat(live_path(&l, 0, "d/sub/e"), &st), 0);
    end();
}

/* The replay of the move drops the name that the program has opened. */
TEST(inotify, file_that_is_opened_before_its_events)
{
    begin("");
    struct watcher closes = watch_closes();
    pause_replays(true);
    ELSEWHERE(fake_move(&l.kv, "/d/old", "/d/new", false, false));
    const int fd = open(live_path(&l, 0, "d/new"), O_RDWR | O_CLOEXEC);
    pause_replays(false);
    EXPECT_EVENTS(&w, "OPEN new\nMOVED_FROM old=1\nMOVED_TO new=1\n");
    EXPECT_INT(close(fd), 0);
    EXPECT_EVENTS(&closes, "CLOSE_WRITE new\n");
    watcher_end(&closes);
    end();
}

/* The lookup drops the name that the program has open. */
TEST(inotify, open_file_whose_old_name_is_looked_up_before_its_events)
{
    struct stat st;
    begin("");
    struct watcher closes = watch_closes();
    const int fd = open(live_path(&l, 0, "d/old"), O_RDWR | O_CLOEXEC);
    pause_replays(true);
    ELSEWHERE(fake_move(&l.kv, "/d/old", "/d/new", false, false));
    EXPECT_INT(stat(live_path(&l, 0, "d/old"), &st), -1);
    pause_replays(false);
    EXPECT_EVENTS(&w, "OPEN old\nMOVED_FROM old=1\nMOVED_TO new=1\n");
    EXPECT_INT(close(fd), 0);
    EXPECT_EVENTS(&closes, "CLOSE_WRITE new\n");
    watcher_end(&closes);
    end();
}

TEST(inotify, watched_file_that_is_recreated_before_its_events)
{
    begin("");
    watcher_end(&w);
    watcher_begin(&w, live_path(&l, 0, "d/old"));
    pause_replays(true);
    ELSEWHERE(fake_delete(&l.kv, "/d/old"));
    EXPECT_INT(live_write(live_path(&l, 0, "d/old"), "2"), 0);
    pause_replays(false);
    EXPECT_EVENTS(&w, "ATTRIB\nDELETE_SELF\nIGNORED\n");
    end();
}

#define NOTICE                                                                 \
    "CREATE %=events-lost\nOPEN %=events-lost\nMODIFY %=events-lost\n"         \
    "CLOSE_WRITE %=events-lost\nDELETE %=events-lost\n"

static void rename_old_to_new(void)
{
    char from[400];
    (void)snprintf(from, sizeof from, "%s", live_path(&l, 0, "d/old"));
    EXPECT_INT(rename(from, live_path(&l, 0, "d/new")), 0);
}

/* A copy that follows the move would else keep the old contents. */
TEST(inotify, a_change_that_a_local_rename_overtakes_is_told_under_the_new_name)
{
    begin("");
    pause_replays(true);
    ELSEWHERE(fake_put(&l.kv, "/d/old", "2"));
    rename_old_to_new();
    pause_replays(false);
    EXPECT_EVENTS(&w, "MOVED_FROM old=1\nMOVED_TO new=1\n"
                      "OPEN new\nMODIFY new\nCLOSE_WRITE new\n");
    end();
}

/* A copy would else have the replaced file's contents under the new name. */
TEST(inotify, a_replacement_that_a_local_rename_overtakes_is_a_modification)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/k", "2"));
    EXPECT_EVENTS(&w, "CREATE k\nOPEN k\nMODIFY k\nCLOSE_WRITE k\n");
    pause_replays(true);
    ELSEWHERE(fake_move(&l.kv, "/d/k", "/d/old", false, false));
    rename_old_to_new();
    pause_replays(false);
    EXPECT_EVENTS(&w, "MOVED_FROM old=1\nMOVED_TO new=1\nMOVED_FROM k=2\n"
                      "OPEN new\nMODIFY new\nCLOSE_WRITE new\n");
    end();
}

TEST(inotify, a_replacement_by_a_directory_that_is_overtaken_is_announced)
{
    begin("");
    pause_replays(true);
    ELSEWHERE(fake_delete(&l.kv, "/d/old"));
    ELSEWHERE(fake_put(&l.kv, "/d/old/k", "2"));
    rename_old_to_new();
    pause_replays(false);
    EXPECT_EVENTS(&w, "MOVED_FROM old/=1\nMOVED_TO new/=1\n" NOTICE);
    end();
}

/* The store does not say whether the directory %+aaa... comes or goes. */
TEST(inotify, entries_with_long_names_are_announced)
{
    char key[400] = "/d/";
    begin("");
    memset(key + 3, 'a', 300);
    ELSEWHERE(fake_put(&l.kv, key, "1"));
    EXPECT_EVENTS(&w, NOTICE);
    ELSEWHERE(fake_put(&l.kv, key, "2"));
    ELSEWHERE(fake_delete(&l.kv, "/d/old"));
    EXPECT_EVENTS(&w, "DELETE old\n");
    ELSEWHERE(fake_move(&l.kv, "/d/", "/f/", true, false));
    EXPECT_EVENTS(&w, "MOVE_SELF\n");
    key[1] = 'f';
    ELSEWHERE(fake_delete(&l.kv, key));
    EXPECT_EVENTS(&w, NOTICE);
    memcpy(key + 303, "/one", sizeof "/one");
    ELSEWHERE(fake_put(&l.kv, key, "1"));
    EXPECT_EVENTS(&w, NOTICE);
    memcpy(key + 303, "/two", sizeof "/two");
    ELSEWHERE(fake_put(&l.kv, key, "1"));
    ELSEWHERE(fake_put(&l.kv, "/f/s/", ""));
    EXPECT_EVENTS(&w, "CREATE s/\n");
    end();
}

/* After a snapshot or a compaction, a rename over a file arrives as a put. */
TEST(inotify, a_put_with_another_inode_number_replaces_the_file)
{
    struct buf attrs = {.size = 0};
    struct stat st;
    char text[8] = "";
    begin("");
    const int held = open(live_path(&l, 0, "d/old"), O_RDONLY);
    EXPECT_EVENTS(&w, "OPEN old\n");
    fs_record_write(&(struct fs_record){.number = 4242}, &attrs);
    live_lock(&l);
    (void)fake_put_attrs(&l.kv, "/d/old", buf_bytes(&attrs));
    (void)fake_put(&l.kv, "/d/old", "22");
    live_unlock(&l);
    buf_fini(&attrs);
    EXPECT_INT(stat(live_path(&l, 0, "d/old"), &st), 0);
    EXPECT_INT(st.st_ino, 4242);
    for (int pass = 0; pass < 2; pass++) {
        EXPECT_INT(pread(held, text, sizeof text - 1, 0), 1);
    }
    EXPECT_TEXT(text, "1");
    EXPECT_INT(close(held), 0);
    end();
}

TEST(inotify, packed_replays_raise_the_same_events)
{
    struct stat st;
    size_t packed = 0;
    begin("");
    pause_replays(true);
    ELSEWHERE(l.fs[0]->replay->pack_from = 0);
    ELSEWHERE(fake_delete(&l.kv, "/d/old"));
    ELSEWHERE(fake_put(&l.kv, "/d/a", "1"));
    ELSEWHERE(fake_move(&l.kv, "/d/a", "/d/b", false, false));
    ELSEWHERE(fake_put(&l.kv, "/d/s/", ""));
    ELSEWHERE(fake_delete(&l.kv, "/d/s/"));
    ELSEWHERE(fake_put(&l.kv, "/d/c", "1"));
    ELSEWHERE(fake_delete(&l.kv, "/d/c"));
    EXPECT_INT(stat(live_path(&l, 0, "d/b"), &st), 0);
    ELSEWHERE(packed = l.fs[0]->replay->packed.count);
    EXPECT_INT(packed, 5); /* all but the first, and the one of that name */
    pause_replays(false);
    EXPECT_EVENTS(&w, "DELETE old\nCREATE a\nOPEN a\nMODIFY a\nCLOSE_WRITE a\n"
                      "MOVED_FROM a=1\nMOVED_TO b=1\nCREATE s/\nDELETE s/\n"
                      "CREATE c\nOPEN c\nMODIFY c\nCLOSE_WRITE c\nDELETE c\n");
    EXPECT_TEXT(live_read(live_path(&l, 0, "d/b")), "1");
    end();
}

TEST(inotify, dropped_events_are_announced)
{
    struct stat st;
    begin("");
    pause_replays(true);
    ELSEWHERE(l.fs[0]->ops_max = 1);
    ELSEWHERE(fake_delete(&l.kv, "/d/old"));
    ELSEWHERE(fake_put(&l.kv, "/d/a", "1"));
    ELSEWHERE(fake_put(&l.kv, "/d/b", "1"));
    EXPECT_INT(stat(live_path(&l, 0, "d/b"), &st), 0);
    pause_replays(false);
    EXPECT_EVENTS(&w, "DELETE old\n" NOTICE);
    EXPECT(stat(live_path(&l, 0, "d/%=events-lost"), &st) != 0);
    end();
}

/* What this mount did itself has had its events: one MODIFY follows the close,
 * when the committed value is there to be read. */
TEST(inotify, own_changes_invent_nothing)
{
    begin("");
    pause_replays(true); /* or the replay may be faster than the close */
    EXPECT_INT(live_write(live_path(&l, 0, "d/mine"), "1"), 0);
    pause_replays(false);
    EXPECT_EVENTS(&w, "CREATE mine\nOPEN mine\nMODIFY mine\n"
                      "CLOSE_WRITE mine\nMODIFY mine\n");
    EXPECT_INT(rename(live_path(&l, 0, "d/mine"), live_path(&l, 0, "d/m")), 0);
    EXPECT_EVENTS(&w, "MOVED_FROM mine=1\nMOVED_TO m=1\n");
    EXPECT_INT(unlink(live_path(&l, 0, "d/m")), 0);
    EXPECT_EVENTS(&w, "DELETE m\n");
    EXPECT_INT(mkdir(live_path(&l, 0, "d/s"), 0755), 0);
    EXPECT_INT(rename(live_path(&l, 0, "d/s"), live_path(&l, 0, "d/t")), 0);
    EXPECT_INT(rmdir(live_path(&l, 0, "d/t")), 0);
    EXPECT_EVENTS(&w, "CREATE s/\nMOVED_FROM s/=1\nMOVED_TO t/=1\nDELETE t/\n");
    end();
}

/* A bare truncation goes out after the close was answered. */
TEST(inotify, late_publication_is_replayed)
{
    begin("");
    int fd = open(live_path(&l, 0, "d/old"), O_WRONLY);
    EXPECT_INT(ftruncate(fd, 0), 0);
    pause_replays(true); /* else the commit's event may precede CLOSE_WRITE */
    EXPECT_INT(close(fd), 0);
    pause_replays(false);
    /* The first three are what the kernel says of the calls themselves. */
    EXPECT_EVENTS(&w, "OPEN old\nMODIFY old\nCLOSE_WRITE old\nMODIFY old\n");
    fd = open(live_path(&l, 0, "d/old"), O_WRONLY | O_APPEND);
    EXPECT_INT(write(fd, "line\n", 5), 5);
    EXPECT_EVENTS(&w, "OPEN old\nMODIFY old\nMODIFY old\n");
    EXPECT_INT(close(fd), 0);
    EXPECT_EVENTS(&w, "CLOSE_WRITE old\n");
    end();
}

/* The last file of a directory without a marker takes it along, and no VFS
 * call says so. */
TEST(inotify, implicit_directory_stays_after_an_own_unlink)
{
    begin("");
    ELSEWHERE(fake_put(&l.kv, "/d/imp/x", "1"));
    EXPECT_EVENTS(&w, "CREATE imp/\n");
    EXPECT_INT(unlink(live_path(&l, 0, "d/imp/x")), 0);
    EXPECT_EVENTS(&w, "");
    EXPECT_INT(rmdir(live_path(&l, 0, "d/imp")), 0);
    EXPECT_EVENTS(&w, "DELETE imp/\n");
    end();
}

TEST(inotify, modes)
{
    begin("events=rename");
    ELSEWHERE(fake_put(&l.kv, "/d/old", "22"));
    EXPECT_EVENTS(&w, "MOVED_FROM %new=1\nMOVED_TO old=1\n");
    EXPECT_TEXT(live_read(live_path(&l, 0, "d/old")), "22");
    end();
    begin("events=write");
    ELSEWHERE(fake_move(&l.kv, "/d/old", "/d/new", false, true));
    EXPECT_EVENTS(&w, "CREATE new\nOPEN new\nMODIFY new\nCLOSE_WRITE new\n"
                      "DELETE old\n");
    end();
    begin("events=off");
    ELSEWHERE(fake_put(&l.kv, "/d/old", "22"));
    EXPECT_EVENTS(&w, "");
    end();
}

/* Two nodes: what one mount does, the watchers of the other see. */
TEST(inotify, two_mounts)
{
    live_prepare(&l);
    (void)fake_put(&l.kv, "/d/", "");
    live_begin(&l, 2, "");
    watcher_begin(&w, live_path(&l, 1, "d"));
    EXPECT_INT(live_write(live_path(&l, 0, "d/f"), "1"), 0);
    EXPECT_EVENTS(&w, "CREATE f\nOPEN f\nMODIFY f\nCLOSE_WRITE f\n");
    EXPECT_INT(live_write(live_path(&l, 0, "d/f"), "2"), 0);
    EXPECT_EVENTS(&w, "OPEN f\nMODIFY f\nCLOSE_WRITE f\n");
    EXPECT_INT(rename(live_path(&l, 0, "d/f"), live_path(&l, 0, "d/g")), 0);
    EXPECT_EVENTS(&w, "MOVED_FROM f=1\nMOVED_TO g=1\n");
    EXPECT_INT(unlink(live_path(&l, 0, "d/g")), 0);
    EXPECT_EVENTS(&w, "DELETE g\n");
    EXPECT_INT(mkdir(live_path(&l, 0, "d/s"), 0755), 0);
    EXPECT_EVENTS(&w, "CREATE s/\n");
    EXPECT_INT(rmdir(live_path(&l, 0, "d/s")), 0);
    EXPECT_EVENTS(&w, "DELETE s/\n");
    watcher_end(&w);
    live_end(&l);
}

/* The kernel keeps names and attributes here: replays bring them up to date,
 * before anybody is woken. */
TEST(inotify, serializable_mount_forgets_what_changed)
{
    begin("consistency=serializable");
    struct stat st;
    const char *path = live_path(&l, 0, "d/old");
    EXPECT_INT(stat(path, &st), 0);
    ELSEWHERE(fake_put(&l.kv, "/d/old", "22"));
    EXPECT_EVENTS(&w, "OPEN old\nMODIFY old\nCLOSE_WRITE old\n");
    EXPECT_INT(stat(path, &st), 0);
    EXPECT_INT(st.st_size, 2);
    ELSEWHERE(fake_delete(&l.kv, "/d/old"));
    EXPECT_EVENTS(&w, "DELETE old\n");
    EXPECT_INT(stat(path, &st), -1);
    EXPECT_INT(errno, ENOENT);
    ELSEWHERE(fake_put(&l.kv, "/d/old", "333"));
    EXPECT_EVENTS(&w, "CREATE old\nOPEN old\nMODIFY old\nCLOSE_WRITE old\n");
    EXPECT_INT(stat(path, &st), 0);
    EXPECT_INT(st.st_size, 3);
    end();
}

/* -1: it does not exist. */
static off_t size_of(const char *name)
{
    struct stat st;
    return stat(live_path(&l, 0, name), &st) == 0 ? st.st_size : -1;
}

static void wait_for_watch(void)
{
    for (bool watching = false; !watching; (void)usleep(1000)) {
        ELSEWHERE(watching = !list_is_empty(&l.kv.watches));
    }
}

TEST(inotify, serializable_mount_forgets_everything_after_a_lost_watch)
{
    static const char *const names[] = {"changed", "removed", "d/old"};
    live_prepare(&l);
    (void)fake_put(&l.kv, "/changed", "1");
    (void)fake_put(&l.kv, "/removed", "1");
    (void)fake_put(&l.kv, "/d/old", "1");
    live_begin(&l, 1, "consistency=serializable");
    for (size_t i = 0; i < count_of(names); i++) {
        EXPECT_INT(size_of(names[i]), 1);
    }
    EXPECT_INT(symlink("d/old", live_path(&l, 0, "link")), 0);
    EXPECT_INT(size_of("link"), 1);
    live_lock(&l);
    fake_miss(&l.kv);
    (void)fake_delete(&l.kv, "/link");
    (void)fake_put(&l.kv, "/changed", "22");
    (void)fake_delete(&l.kv, "/removed");
    (void)fake_put(&l.kv, "/d/old", "333");
    live_unlock(&l);
    EXPECT_INT(size_of("changed"), 2);
    EXPECT_INT(size_of("removed"), -1);
    EXPECT_INT(size_of("d/old"), 3);
    EXPECT_INT(size_of("link"), -1);
    /* A change before the next watch begins has no event either. */
    live_lock(&l);
    const bool unwatched = list_is_empty(&l.kv.watches);
    (void)fake_put(&l.kv, "/changed", unwatched ? "4444" : "22");
    live_unlock(&l);
    wait_for_watch();
    EXPECT_INT(size_of("changed"), unwatched ? 4 : 2);
    live_end(&l);
}

/* The number of inodes once nothing is left to replay. */
static size_t inodes_at_rest(void)
{
    for (;; (void)usleep(10000)) {
        live_lock(&l);
        (void)fake_kv_pump(&l.kv);
        const bool rests = l.fs[0]->replay->queued == 0;
        const size_t count = l.fs[0]->nodes_by_id.count;
        live_unlock(&l);
        if (rests) {
            return count;
        }
    }
}

/* Each replayed creation leaves an inode in the kernel. */
TEST(inotify, replays_do_not_fill_the_inode_table)
{
    begin("");
    for (int i = 0; i < FS_REPLAY_INODES_MAX + 1000; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, i % 4 == 0 ? "/k%05d/" : "/k%05d", i);
        ELSEWHERE(fake_put(&l.kv, key, ""));
        if (i % 1000 == 0) {
            (void)inodes_at_rest();
        }
    }
    ELSEWHERE(fake_put(&l.kv, "/d/k", "1"));
    EXPECT_EVENTS(&w, "CREATE k\nOPEN k\nMODIFY k\nCLOSE_WRITE k\n");
    EXPECT(inodes_at_rest() < FS_REPLAY_INODES_MAX + 100);
    end();
}
