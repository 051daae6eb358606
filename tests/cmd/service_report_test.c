/* The line in which a machine reports its services. */

#include "admin/status/service_report.h"
#include "lib/base/text.h"
#include "tests/support/test.h"

#define SHARE_ROW "a,share,holding,share_held_back,a"
#define SUMMARY   "cause:held:check held:/etc/a/sites/a-long-name-of-a-file"
#define AGENT_ROW "b,agent,failing,unhealthy,b"

static const struct service_row rows[] = {
    {.kind = "share",
     .name = "a",
     .code = "share_held_back",
     .culprit = "a",
     .summary = SUMMARY},
    {.kind = "agent", .name = "b", .code = "unhealthy", .culprit = "b"},
    {.kind = "agent", .name = "c", .state = "running"}};

TEST(service_report, a_summary_displaces_no_row)
{
    scoped_buf report = {0};
    const size_t size_max =
        sizeof(SHARE_ROW " " SUMMARY " " SERVICE_ROW_OTHERS " ");
    service_report_write(rows, count_of(rows), size_max, &report);
    EXPECT_TEXT(buf_text(&report), SHARE_ROW " " AGENT_ROW " c,agent,running");
}

TEST(service_report, a_summary_that_fits_follows_its_row)
{
    scoped_buf report = {0};
    service_report_write(rows, count_of(rows), SERVICE_REPORT_MAX, &report);
    EXPECT_TEXT(buf_text(&report), SHARE_ROW
                ",cause:held:check,held:/etc/a/sites/a-long-name-of-a-file"
                " " AGENT_ROW " c,agent,running");
}
