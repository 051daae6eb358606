#include "lib/base/dir.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/support/test.h"

static void create(int at, const char *name)
{
    EXPECT(mknodat(at, name, S_IFREG | 0600, 0) == 0);
}

TEST(dir, a_listing_has_no_dots_and_a_failure_is_not_empty)
{
    char path[] = "/tmp/keelfs-dir-XXXXXX";
    scoped_dir top = dir_open(mkdtemp(path));
    EXPECT(dir_is_empty(&top, ""));
    create(top.fd, "lost+found");
    scoped_dir listed = dir_open(path);
    EXPECT_TEXT(dir_next(&listed), "lost+found");
    EXPECT(dir_next(&listed) == NULL && listed.error == 0);
    scoped_dir strict = dir_open(path);
    EXPECT(!dir_is_empty(&strict, "") && strict.error == 0);
    scoped_dir lenient = dir_open(path);
    EXPECT(dir_is_empty(&lenient, "@(lost+found|a*)"));
    scoped_dir file = dir_open_at(top.fd, "lost+found");
    EXPECT(!dir_is_empty(&file, "") && file.error == ENOTDIR);
    EXPECT_INT(tree_remove(AT_FDCWD, path), 0);
}

TEST(dir, a_removal_follows_no_link)
{
    char path[] = "/tmp/keelfs-dir-XXXXXX";
    scoped_dir top = dir_open(mkdtemp(path));
    EXPECT(mkdirat(top.fd, "kept", 0700) == 0);
    EXPECT(mkdirat(top.fd, "tree", 0700) == 0);
    EXPECT(mkdirat(top.fd, "tree/sub", 0700) == 0);
    create(top.fd, "kept/file");
    create(top.fd, "tree/sub/file");
    EXPECT(symlinkat("../../kept", top.fd, "tree/sub/link") == 0);
    EXPECT(symlinkat("kept", top.fd, "link") == 0);
    EXPECT_INT(tree_remove(top.fd, "link/"), 0);
    EXPECT_INT(tree_remove(top.fd, "tree"), 0);
    EXPECT_INT(tree_remove(top.fd, "missing"), 0);
    EXPECT(faccessat(top.fd, "kept/file", F_OK, 0) == 0);
    EXPECT(dir_is_empty(&top, "kept"));
    EXPECT_INT(tree_remove(AT_FDCWD, path), 0);
    EXPECT(access(path, F_OK) != 0);
}
