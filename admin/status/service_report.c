#include "admin/status/service_report.h"

#include <stdlib.h>

#include "lib/base/comma_list.h"
#include "lib/base/file.h"
#include "lib/base/text.h"

#define NAME_CHARACTERS                                                        \
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789:_.-@/\\"
#define NAME_SIZE_MAX    255
#define SUMMARY_SIZE_MAX 300

static const char kinds[] = "agent,leader,mount,register,render,share";
static const char states[] =
    SERVICE_FAILING "," SERVICE_HOLDING "," SERVICE_UNCONFIRMED
                    "," SERVICE_UNREPORTED ",idle,leading,mounted,running,"
                    "standby,starting,stopped,unknown,waiting";

/* --- writing --- */

/* The path of a mount may have any character. */
static void put_name(struct buf *to, const char *name)
{
    for (size_t i = 0; name[i] != '\0' && i < NAME_SIZE_MAX; i++) {
        const bool is_valid = strchr(NAME_CHARACTERS, name[i]) != NULL &&
                              (i > 0 || name[i] != '-');
        buf_append_byte(to, is_valid ? (uint8_t)name[i] : '_');
    }
}

/* Leaves it out unless it fits into the *left bytes that the rows have left. */
static void put_summary(struct buf *to, const struct service_row *row,
                        size_t *left)
{
    const char *summary =
        row->code != NULL && row->summary != NULL ? row->summary : "";
    const size_t size = strlen(summary);
    if (size == 0 || size > SUMMARY_SIZE_MAX || size >= *left) {
        return;
    }
    *left -= size + 1;
    buf_append_byte(to, ',');
    for (; *summary != '\0'; summary++) {
        buf_append_byte(to, *summary == ' ' ? ',' : (uint8_t)*summary);
    }
}

static void put_row(struct buf *to, const struct service_row *row)
{
    buf_puts(to, to->size > 0 ? " " : "");
    put_name(to, row->name);
    buf_printf(to, ",%s,", row->kind);
    if (row->code == NULL) {
        buf_puts(to, row->state);
    } else {
        const bool holds = strcmp(row->code, "share_held_back") == 0;
        buf_printf(to, "%s,%s,", holds ? SERVICE_HOLDING : SERVICE_FAILING,
                   row->code);
        put_name(to, row->culprit);
    }
}

void service_report_write(const struct service_row *rows, size_t count,
                          size_t size_max, struct buf *to)
{
    bool *fits = xcalloc(count + 1, sizeof *fits);
    size_t left = size_max - sizeof SERVICE_ROW_OTHERS, written = 0;
    for (size_t i = 0; i < 2 * count; i++) {
        const struct service_row *row = &rows[i % count];
        const bool wants_failures = i < count;
        scoped_buf text = {0};
        put_row(&text, row);
        if ((row->code != NULL) == wants_failures && text.size < left) {
            left -= text.size + 1;
            fits[i % count] = true;
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (fits[i]) {
            put_row(to, &rows[i]);
            put_summary(to, &rows[i], &left);
            written++;
        }
    }
    free(fits);
    if (written < count) {
        buf_puts(to, " " SERVICE_ROW_OTHERS);
    } else if (count == 0) {
        buf_puts(to, "-"); /* is no row, but not empty either */
    }
}

void service_report_outdate(const char *report, struct buf *to)
{
    scoped_arena arena = {0};
    /* A row takes at least ten characters. */
    struct service_row row,
        *rows = arena_new(&arena, strlen(report) / 10 + 1, sizeof *rows);
    size_t count = 0;
    for (struct bytes text; service_report_next(&report, &text);) {
        if (service_row_parse(&arena, text, &row) && row.name[0] != '\0') {
            rows[count++] = (struct service_row){.kind = row.kind,
                                                 .name = row.name,
                                                 .state = SERVICE_UNREPORTED};
        }
    }
    if (count > 0) {
        service_report_write(rows, count, SERVICE_REPORT_MAX, to);
    } else {
        buf_puts(to, SERVICE_ROW_OTHERS);
    }
}

/* --- reading --- */

void service_report_read(struct buf *ret)
{
    const char *root = getenv("KEELFS_ROOT");
    if (file_read(root != NULL && root[0] != '\0' ? root : "/",
                  SERVICE_REPORT_DIR "/" SERVICE_REPORT_FILE, ret,
                  NULL) != ST_OK ||
        ret->size > SERVICE_REPORT_MAX) {
        buf_clear(ret);
    }
}

bool service_report_next(const char **report, struct bytes *ret)
{
    const char *start = *report + strspn(*report, " ");
    *ret = (struct bytes){(const uint8_t *)start, strcspn(start, " ")};
    *report = start + ret->size;
    return ret->size > 0;
}

/* A name must not pass for a flag in a command. */
bool service_name_is_valid(const char *name)
{
    const size_t size = strspn(name, NAME_CHARACTERS);
    return size > 0 && size <= NAME_SIZE_MAX && name[size] == '\0' &&
           name[0] != '-';
}

static const char *take(char **rest)
{
    return *rest != NULL ? strsep(rest, ",") : "";
}

bool service_row_parse(struct arena *arena, struct bytes text,
                       struct service_row *ret)
{
    char *rest = arena_text(arena, text);
    *ret = (struct service_row){.name = take(&rest)};
    ret->kind = take(&rest);
    ret->state = take(&rest);
    if (bytes_equal(text, bytes_of(SERVICE_ROW_OTHERS))) {
        ret->name = "";
        return true;
    }
    if (strcmp(ret->state, SERVICE_FAILING) == 0 ||
        strcmp(ret->state, SERVICE_HOLDING) == 0) {
        ret->code = take(&rest);
        ret->culprit = take(&rest);
        ret->summary = rest;
    }
    return service_name_is_valid(ret->name) &&
           comma_list_has(kinds, ret->kind, strlen(ret->kind)) &&
           comma_list_has(states, ret->state, strlen(ret->state)) &&
           (ret->code == NULL || service_name_is_valid(ret->culprit));
}
