/* The expected times are those of `date -d TEXT +%s`. */

#include <stdlib.h>
#include <time.h>

#include "lib/base/moment.h"
#include "tests/support/test.h"

#define S   INT64_C(1000000000)
#define NOW INT64_C(1774996200) /* 2026-04-01 00:30 in Central Europe */

/* Returns -1 if the text is refused. */
static int64_t time_of(const char *text, enum moment_zone zone)
{
    struct moment m;
    EXPECT_INT(setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1), 0);
    tzset();
    return moment_parse(text, NOW * S, zone, &m) && m.is_time ? m.time_ns : -1;
}

TEST(moment, a_time_without_a_zone_is_local)
{
    static const struct {
        const char *text;
        int64_t seconds;
    } good[] = {{"90m", NOW - 5400},
                {"1h30m", NOW - 5400},
                {"@-2d", NOW - 172800},
                {"yesterday", NOW - 86400},
                {"1w", NOW - 604800},
                {"1w1h", NOW - 608400},
                {"10 minutes ago", NOW - 600},
                {"1 day ago", NOW - 86400},
                {"2026-01-31", 1769814000},
                {"2026-07-01", 1782856800},
                {"2026-01-31 12:00", 1769857200},
                {"2026-07-01T12:00:05", 1782900005},
                {"2026-01-31T12:00:00Z", 1769860800},
                {"2026-01-31T13:00:00+01:00", 1769860800},
                {"2026-01-31 12:00:00 -0500", 1769878800},
                {"2026-01-31 12:00 UTC", 1769860800},
                {"yesterday 14:00", 1774958400},
                {"today", 1774994400},
                {"today 00:03", 1774994580},
                {"00:10", 1774995000}};
    for (size_t i = 0; i < count_of(good); i++) {
        EXPECT_INT(time_of(good[i].text, MOMENT_LOCAL), good[i].seconds * S);
    }
    EXPECT_INT(time_of("2026-01-31T12:00:00.25Z", MOMENT_LOCAL),
               1769860800 * S + S / 4);
    EXPECT_INT(time_of("1900-01-01", MOMENT_LOCAL), 1);
    EXPECT(time_of("9999-01-01", MOMENT_LOCAL) > NOW * S);
}

TEST(moment, a_time_that_does_not_exist_is_refused)
{
    static const char *const bad[] = {"",
                                      " ",
                                      "-5m",
                                      "5x",
                                      "5 m",
                                      "UTC",
                                      "2026-02-30",
                                      "2026-03-29 02:30",
                                      "2026-01-31 24:00",
                                      "2026-01-31T",
                                      "2026-01-31 12",
                                      "yesterday ",
                                      "todayx",
                                      "10 minutes",
                                      "1w-8d",
                                      "99999999999w",
                                      "tomorrow",
                                      "99999999999999999999"};
    for (size_t i = 0; i < count_of(bad); i++) {
        EXPECT_INT(time_of(bad[i], MOMENT_LOCAL), -1);
    }
}

TEST(moment, a_mount_guesses_no_zone)
{
    EXPECT_INT(time_of("2026-01-31", MOMENT_UTC), -1);
    EXPECT_INT(time_of("2026-01-31T00:00Z", MOMENT_UTC), 1769817600 * S);
    EXPECT_INT(time_of("2026-01-31T13:00:00+01:00", MOMENT_UTC),
               1769860800 * S);
    EXPECT_INT(time_of("2026-01-31T12:00:00", MOMENT_UTC), -1);
    EXPECT_INT(time_of("00:10", MOMENT_UTC), -1);
}

TEST(moment, a_bare_number_is_a_revision)
{
    struct moment m;
    EXPECT(moment_parse("20260131", NOW * S, MOMENT_LOCAL, &m));
    EXPECT(!m.is_time);
    EXPECT_INT(m.revision, 20260131);
}
