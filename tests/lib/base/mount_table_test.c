/* The first line is the example of proc(5). */

#include "lib/base/mount_table.h"

#include <sys/sysmacros.h>

#include "tests/support/test.h"

TEST(mount_table, lines_are_parsed)
{
    char disk[] = "36 35 98:0 /mnt1 /mnt2 rw,noatime master:1 - ext3 /dev/root "
                  "rw,errors=continue\n";
    char ours[] = "7 1 0:300 / /a\\040-\\040b\\134 rw - fuse.keelfs n1 rw\n";
    char other[] = "8 1 0:301 / /c rw - tmpfs - fuse.keelfs rw\n";
    char cut[] = "36 35 98:0 /mnt1";
    struct mount_entry e;
    EXPECT(mount_entry_parse(disk, &e));
    EXPECT(e.id == 36 && e.device == makedev(98, 0) && !e.is_keelfs);
    EXPECT_TEXT(e.root, "/mnt1");
    EXPECT_TEXT(e.point, "/mnt2");
    EXPECT(mount_entry_parse(ours, &e) && e.is_keelfs);
    EXPECT_TEXT(e.point, "/a - b\\");
    EXPECT(mount_entry_parse(other, &e) && !e.is_keelfs);
    EXPECT(!mount_entry_parse(cut, &e));
}
