/* The units are those of IEC 80000-13 and of coreutils. */

#include "lib/base/size.h"
#include "tests/support/test.h"

TEST(size, units_are_binary_unless_they_end_in_b)
{
    static const struct {
        const char *text;
        int64_t bytes;
    } good[] = {{"0", 0},
                {"010", 10},
                {"7B", 7},
                {"1K", 1024},
                {"1kB", 1000},
                {"1.5MiB", 1572864},
                {"100MB", 100000000},
                {"8GiB", 8589934592},
                {"8Gi", 8589934592},
                {"2T", 2199023255552},
                {"9223372036854775807", INT64_MAX}};
    static const char *const bad[] = {
        "",      "G",    "-1K", "1.5",        "1 GiB",
        "1GiBs", "1G1M", "1m",  "8388608TiB", "9223372036854775808"};
    int64_t bytes;
    for (size_t i = 0; i < count_of(good); i++) {
        EXPECT(size_parse(good[i].text, &bytes));
        EXPECT_INT(bytes, good[i].bytes);
    }
    for (size_t i = 0; i < count_of(bad); i++) {
        EXPECT(!size_parse(bad[i], &bytes));
    }
}
