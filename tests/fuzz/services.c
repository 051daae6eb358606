/* What members read from the machines' reports of their services. */

#include "admin/status/service_report.h"
#include "lib/base/text.h"
#include "tests/fuzz/fuzz.h"

static void check_rows(const char *report, bool is_outdated)
{
    scoped_arena arena = {0};
    struct service_row row;
    for (struct bytes text; service_report_next(&report, &text);) {
        const bool is_valid = service_row_parse(&arena, text, &row);
        must(!is_outdated ||
             (is_valid && strcmp(row.state, SERVICE_UNREPORTED) == 0));
        if (is_valid) {
            must(row.name[0] != '-' && strpbrk(row.name, "\"'$;\n") == NULL);
            must(row.code == NULL || service_name_is_valid(row.culprit));
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    scoped_buf report = {0}, outdated = {0};
    buf_append(&report, (struct bytes){data, size});
    check_rows(buf_text(&report), false);
    service_report_outdate(buf_text(&report), &outdated);
    must(outdated.size > 0 && outdated.size <= SERVICE_REPORT_MAX);
    check_rows(buf_text(&outdated), true);
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    for (size_t i = 0; i < 1 + 20 * n; i++) {
        buf_puts(to, "/cluster,mount,mounted a,share,idle "
                     "a\\x2db,share,failing,reload_failed,a@b.service ");
    }
    buf_puts(to, SERVICE_ROW_OTHERS);
    return n < 2;
}
