/* Forty days of hourly backups. The expected dates come from a calendar. */

#include "node/admin/backup_retention.h"

#include <time.h>

#include "lib/base/text.h"
#include "tests/support/test.h"

#define START_S INT64_C(1798804800) /* Friday, 1 January 2027, 12:00 UTC */
#define HOURS   (40 * 24)           /* until Wednesday, 10 February, 12:00 */

/* Each backup has size 1. The member gets a new ID at `rejoin_hour`. */
static void expect_kept(struct backup_retention r, int rejoin_hour,
                        const char *wanted)
{
    struct backup list[64];
    struct buf text = {0};
    size_t count = 0;
    for (int64_t hour = 0; hour <= (int64_t)HOURS; hour++) {
        const uint64_t id = hour < rejoin_hour ? 1 : 2;
        list[count++] = (struct backup){
            .member_id = id, .size = 1, .time_s = START_S + hour * 3600};
        backup_retention_apply(&r, id, list, count);
        size_t kept = 0;
        for (size_t i = 0; i < count; i++) {
            if (list[i].state == BACKUP_KEPT) {
                list[kept++] = list[i];
            }
        }
        count = kept;
    }
    for (size_t i = 0; i < count; i++) {
        const time_t time = list[i].time_s;
        struct tm utc;
        (void)gmtime_r(&time, &utc);
        buf_printf(&text, "%s%d-%d/%d", i > 0 ? " " : "", utc.tm_mon + 1,
                   utc.tm_mday, utc.tm_hour);
    }
    buf_append_byte(&text, 0);
    EXPECT_TEXT((const char *)text.data, wanted);
    buf_fini(&text);
}

TEST(backup_retention, keeps_the_first_of_each_day_and_week)
{
    const char *wanted = "2-10/12 2-10/11 2-10/10 2-10/0 2-9/0 2-8/0 2-7/0 "
                         "2-6/0 2-5/0 2-4/0 2-1/0 1-25/0 1-18/0 1-11/0 1-4/0";
    expect_kept((struct backup_retention){3, 7, 6, 100}, 0, wanted);
    expect_kept((struct backup_retention){3, 7, 6, 100}, HOURS - 1, wanted);
}

TEST(backup_retention, a_size_limit_thins_all_series)
{
    expect_kept((struct backup_retention){24, 7, 6, 6}, 0,
                "2-10/12 2-10/11 2-10/0 2-9/0 2-8/0 2-1/0");
    expect_kept((struct backup_retention){24, 7, 6, 0}, 0, "2-10/12");
}

TEST(backup_retention, without_days_and_weeks_the_oldest_go)
{
    expect_kept((struct backup_retention){24, 0, 0, 2}, 0, "2-10/12 2-10/11");
    expect_kept((struct backup_retention){2, 0, 0, 100}, 0, "2-10/12 2-10/11");
}
