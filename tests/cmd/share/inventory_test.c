#include "cmd/share/inventory.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/local/daemon_units.h"
#include "cmd/share/settings.h"
#include "lib/base/text.h"
#include "tests/support/test.h"

#define scoped_inventory                                                       \
    __attribute__((cleanup(inventory_fini))) struct inventory

static const char *top;

/* A local disk may give two quick writes the same times, so each gets its own.
 */
static void set_new_time(const char *path)
{
    static time_t seconds;
    const struct timespec times[2] = {{0}, {.tv_sec = ++seconds}};
    EXPECT_INT(utimensat(AT_FDCWD, path, times, 0), 0);
}

static void put(const char *path, const char *text)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
    EXPECT_INT(write(fd, text, strlen(text)), strlen(text));
    EXPECT_INT(close(fd), 0);
    set_new_time(path);
}

/* Returns what has changed, and accepts it. */
static enum file_change scan(struct inventory *inv)
{
    struct fault why;
    EXPECT_INT(inventory_scan(inv, top, SCAN_CONTENTS, &why), ST_OK);
    const enum file_change change = inventory_summarize(inv).change;
    inventory_accept(inv);
    return change;
}

static void begin(struct inventory *inv)
{
    top = test_directory();
    EXPECT_INT(chdir(top), 0);
    EXPECT_INT(mkdir("sub", 0755), 0);
    put("sub/conf", "one");
    EXPECT_INT(scan(inv), FILE_CHANGED);
    EXPECT_INT(scan(inv), FILE_UNCHANGED);
}

TEST(inventory, only_other_contents_are_a_change)
{
    scoped_inventory inv = {0};
    begin(&inv);
    const struct inventory_summary before = inventory_summarize(&inv);
    put("sub/conf", "one");
    EXPECT_INT(scan(&inv), FILE_UNCHANGED);
    put("new", "one");
    EXPECT_INT(rename("new", "sub/conf"), 0);
    EXPECT_INT(scan(&inv), FILE_UNCHANGED);
    inventory_distrust(&inv);
    EXPECT_INT(scan(&inv), FILE_UNCHANGED);
    put("sub/conf", "two");
    EXPECT_INT(scan(&inv), FILE_CHANGED);
    EXPECT(inventory_summarize(&inv).digest != before.digest);
    /* Others can read the version, so it must not depend on the contents. */
    EXPECT_INT(inventory_summarize(&inv).version.names, before.version.names);
    put("sub/conf", "one");
    EXPECT_INT(scan(&inv), FILE_CHANGED);
    EXPECT_INT(inventory_summarize(&inv).digest, before.digest);
}

TEST(inventory, a_new_mode_is_a_change_and_a_new_time_is_a_touch)
{
    static const char *const paths[] = {"sub/conf", "sub", "."};
    scoped_inventory inv = {0};
    begin(&inv);
    for (size_t i = 0; i < count_of(paths); i++) {
        EXPECT_INT(chmod(paths[i], 0710), 0);
        EXPECT_INT(scan(&inv), FILE_CHANGED);
        EXPECT_INT(chmod(paths[i], 0710), 0);
        EXPECT_INT(scan(&inv), FILE_UNCHANGED);
    }
    set_new_time("sub/conf");
    inventory_get(&inv, "sub/conf")->event = EVENT_ATTRIBUTES;
    EXPECT_INT(scan(&inv), FILE_TOUCHED);
    set_new_time("sub");
    inventory_get(&inv, "sub")->event = EVENT_ATTRIBUTES;
    EXPECT_INT(scan(&inv), FILE_UNCHANGED);
}

TEST(inventory, a_link_counts_by_its_target_and_is_not_followed)
{
    scoped_inventory inv = {0};
    scoped_buf file = {0};
    const char *outside = test_directory();
    begin(&inv);
    buf_printf(&file, "%s/file", outside);
    EXPECT_INT(symlink(outside, "link"), 0);
    EXPECT_INT(symlink("loop", "loop"), 0);
    EXPECT_INT(mkfifo("fifo", 0600), 0);
    EXPECT_INT(scan(&inv), FILE_CHANGED);
    put(buf_text(&file), "one");
    EXPECT_INT(scan(&inv), FILE_UNCHANGED);
    const uint64_t names = inventory_summarize(&inv).version.names;
    EXPECT_INT(symlink("sub", "next"), 0);
    EXPECT_INT(rename("next", "link"), 0);
    EXPECT_INT(scan(&inv), FILE_CHANGED);
    EXPECT(inventory_summarize(&inv).version.names != names);
    EXPECT_INT(link("sub/conf", "hard"), 0);
    EXPECT_INT(scan(&inv), FILE_CHANGED);
}

TEST(inventory, files_of_editors_and_ignored_names_are_no_change)
{
    static const char *const ignored[] = {
        "sub/.conf.swp", "sub/.conf.swx",     "sub/4913",   "sub/conf~",
        "sub/.#conf",    "sub/conf.dpkg-new", "sub/#conf#", ".git/index",
        "a.pid",         "sub/b.pid",         "sub/state"};
    static const char *const others[] = {"state", "a.pid.conf", ".hidden",
                                         "conf.swp", "49130"};
    scoped_inventory inv = {0};
    names_split("*.pid sub/state", &inv.ignore);
    begin(&inv);
    const uint64_t names = inventory_summarize(&inv).version.names;
    EXPECT_INT(mkdir(".git", 0755), 0);
    for (size_t i = 0; i < count_of(ignored); i++) {
        put(ignored[i], "x");
        EXPECT_INT(scan(&inv), FILE_UNCHANGED);
    }
    EXPECT_INT(inventory_summarize(&inv).version.names, names);
    for (size_t i = 0; i < count_of(others); i++) {
        put(others[i], "x");
        EXPECT_INT(scan(&inv), FILE_CHANGED);
    }
}

TEST(inventory, a_removal_is_a_change_and_is_then_forgotten)
{
    scoped_inventory inv = {0};
    begin(&inv);
    const struct inventory_summary before = inventory_summarize(&inv);
    EXPECT_INT(rename("sub", "moved"), 0);
    EXPECT_INT(scan(&inv), FILE_CHANGED);
    EXPECT(inventory_summarize(&inv).version.names != before.version.names);
    EXPECT_INT(rename("moved", "sub"), 0);
    EXPECT_INT(scan(&inv), FILE_CHANGED);
    EXPECT_INT(inventory_summarize(&inv).version.names, before.version.names);
    EXPECT_INT(unlink("sub/conf"), 0);
    EXPECT_INT(scan(&inv), FILE_CHANGED);
    EXPECT_INT(rmdir("sub"), 0);
    EXPECT_INT(scan(&inv), FILE_CHANGED);
    EXPECT_INT(scan(&inv), FILE_UNCHANGED);
    EXPECT_INT(inv.files.count, 1);
}

static int fail_below_the_top(void *arg, int fd, const char *path)
{
    (void)arg;
    (void)fd;
    return path[0] != '\0' ? ECONNABORTED : 0;
}

TEST(inventory, a_failed_scan_removes_nothing)
{
    scoped_inventory inv = {0};
    struct fault why;
    begin(&inv);
    inv.on_directory = fail_below_the_top;
    EXPECT(inventory_scan(&inv, top, SCAN_CONTENTS, &why) != ST_OK);
    inv.on_directory = NULL;
    EXPECT_INT(scan(&inv), FILE_UNCHANGED);
}
