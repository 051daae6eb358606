/* What members read from the machines' reports of their services, and from
 * the records of shares. */

#include "admin/status/service_report.h"
#include "admin/status/share_problem.h"
#include "admin/status/share_view.h"
#include "lib/base/text.h"
#include "lib/kv/attr_record.h"
#include "lib/kv/xattr_codec.h"
#include "tests/fuzz/fuzz.h"

static void check_line(const char *text)
{
    for (; *text != '\0'; text++) {
        must((uint8_t)*text >= ' ' && *text != '\x7f');
    }
}

static void check_summary(struct arena *arena, const char *summary)
{
    for (enum share_difference kind = 0; kind < DIFFERENCES; kind++) {
        struct share_problem p = {.kind = kind, .share = "a", .machines = "n1"};
        if (share_problem_parse(arena, summary, &p)) {
            must(p.suspect.key == NULL || p.suspect.key[0] == '/');
            check_line(share_problem_text(arena, &p));
            check_line(share_problem_fix(arena, &p));
        }
    }
}

static enum status read_directory(void *arg, struct kv_range_spec,
                                  struct kv_range_result *ret,
                                  int64_t *ret_revision)
{
    *ret = (struct kv_range_result){.items = arg, .items_count = 1};
    *ret_revision = 1;
    return ST_OK;
}

/* Gives each kind of a share's attributes this value. */
static void check_view(struct bytes value)
{
    static const char *const names[] = {KV_TRIAL_ATTRIBUTE "1",
                                        KV_TRIAL_ATTRIBUTE "on.n1@0",
                                        KV_TRIAL_ATTRIBUTE "paths"};
    scoped_buf xattrs = {0}, record = {0}, response = {0};
    value.size =
        value.size < FS_XATTRS_MAX / 4 ? value.size : FS_XATTRS_MAX / 4;
    for (size_t i = 0; i < count_of(names); i++) {
        fs_xattrs_add(
            &(struct fs_xattr){.name = bytes_of(names[i]), .value = value},
            &xattrs);
    }
    fs_record_write(&(struct fs_record){.xattrs = buf_bytes(&xattrs)}, &record);
    struct kv_item directory = {.attrs = buf_bytes(&record)};
    must(share_view_write(
             (struct view_reader){.range = read_directory, .arg = &directory},
             "/a/", &response) == ST_OK);
}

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
            check_summary(&arena, row.summary != NULL ? row.summary : "");
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    scoped_buf report = {0}, outdated = {0};
    buf_append(&report, (struct bytes){data, size});
    check_rows(buf_text(&report), false);
    check_view(buf_bytes(&report));
    service_report_outdate(buf_text(&report), &outdated);
    must(outdated.size > 0 && outdated.size <= SERVICE_REPORT_MAX);
    check_rows(buf_text(&outdated), true);
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    for (size_t i = 0; i < 1 + 20 * n; i++) {
        buf_puts(to, "/cluster,mount,mounted a,share,idle "
                     "a\\x2db,share,failing,reload_failed,a@b.service "
                     "c,share,holding,share_held_back,c,cause:earlier:stopped:"
                     "n1,undo:1..2:/c/a%20b,earlier:/c/d,more ");
    }
    buf_puts(to, SERVICE_ROW_OTHERS);
    return n < 2;
}
