#include "cmd/common/progress.h"

#include "tests/support/test.h"

static void expect_line(const char *wanted, const char *unit, uint64_t done,
                        uint64_t all, double seconds)
{
    char text[256];
    progress_begin("restoring", unit);
    progress_text(text, sizeof text, done, all, seconds);
    progress_end();
    EXPECT_TEXT(text, wanted);
}

TEST(progress, a_line_says_how_much_how_fast_and_how_long)
{
    expect_line("restoring: 540 MB of 1.2 GB, 90 MB/s, 7 s left", NULL,
                540000000, 1200000000, 6);
    expect_line("restoring: 12000 of 50000 keys, 100/s, 6 min left", "keys",
                12000, 50000, 120);
    expect_line("restoring: 1.0 kB, 500 B/s", NULL, 1000, 0, 2);
    expect_line("restoring: 0 B of 1.0 kB", NULL, 0, 1000, 2);
    expect_line("restoring: 999 B of 1.0 MB, 999 B/s, 17 min left", NULL, 999,
                999999, 1);
    expect_line("restoring: 1 of 100000 keys, 0/s, 278 h left", "keys", 1,
                100000, 10);
    expect_line("restoring: 75 s", NULL, 0, 0, 75);
    /* A file that grew meanwhile. */
    expect_line("restoring: 2.0 MB, 2.0 MB/s", NULL, 2000000, 1000000, 1);
}
