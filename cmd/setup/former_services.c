#include "cmd/setup/former_services.h"

#include <stdio.h>
#include <stdlib.h>

#include "admin/status/service_report.h"
#include "cmd/local/share_name.h"
#include "cmd/setup/init.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"
#include "lib/net/peer/peer_address.h"
#include "lib/pki/records.h"

/* Appends the text around the name of each service of this kind. */
static void put_commands(struct buf *to, const char *report, const char *kind,
                         const char *before, const char *after)
{
    scoped_arena arena = {0};
    struct service_row row;
    for (struct bytes text; service_report_next(&report, &text);) {
        if (service_row_parse(&arena, text, &row) &&
            strcmp(row.kind, kind) == 0) {
            scoped_buf argument = {0};
            const bool names_unit = strchr(before, '@') != NULL;
            buf_puts(to, before);
            quote_shell_word(
                to, names_unit ? row.name
                               : share_name_put_argument(row.name, &argument));
            buf_puts(to, after);
        }
    }
}

void former_services_print(const char *report)
{
    /* An election comes first, because it stops a second instance. */
    static const char *const commands[][3] = {
        {"leader", "  keelfs enable election ", "\n"},
        {"share", "  keelfs share ", "\n"},
        {"agent", "  keelfs agent add ", " --directory DIR\n"},
        {"register", "  keelfs enable registration ", " KEY VALUE\n"},
        {"render", "  keelfs enable rendering ",
         " PREFIX --to FILE --each LINE\n"}};
    scoped_buf text = {0};
    for (size_t i = 0; i < count_of(commands); i++) {
        put_commands(&text, report, commands[i][0], commands[i][1],
                     commands[i][2]);
    }
    if (text.size > 0) {
        (void)printf("To give its replacement the same services, run this "
                     "there after 'keelfs join',\nwith the flags that the "
                     "machine had:\n%s",
                     buf_text(&text));
    }
    if (strstr(buf_text(&text), "  keelfs share ") != NULL) {
        (void)puts("There, 'keelfs share' alone prints the shares' commands "
                   "with their flags.");
    }
}

static void print_member(const struct provision *i, const char *line,
                         int64_t token_ttl_s)
{
    scoped_arena arena = {0};
    scoped_buf token = {0}, command = {0};
    struct peer_address at;
    struct fault why;
    char *report = arena_text(&arena, bytes_of(line));
    const char *name = strsep(&report, " "), *url = strsep(&report, " ");
    init_make_token(&i->machine, token_ttl_s, &token);
    scoped_buf contacts = {0}, shares = {0};
    address_write_contacts(&i->address, i->port, &contacts);
    quote_shell_word(&command, buf_text(&contacts));
    buf_printf(&command, " %s --name %s", buf_text(&token), name);
    if (peer_address_parse(url, &at, &why) == ST_OK) {
        const long port = strtol(at.port, NULL, 10) - 1;
        buf_puts(&command, " --address ");
        quote_shell_word(&command, at.host);
        if (port != ENROLLMENT_PORT - 2) {
            buf_printf(&command, " --port %ld", port);
        }
    }
    /* `leave` disables only the shares, and keeps their settings. They get a
     * line of their own, because flags are appended to that of `join`. */
    put_commands(&shares, report, "share", " keelfs-share@", "");
    if (shares.size > 0) {
        buf_printf(&command, "\n  test $? = 0 && systemctl enable --now%s",
                   buf_text(&shares));
    }
    (void)printf("\nOn %s:\n  keelfs leave --force\n  keelfs join %s\n", name,
                 buf_text(&command));
}

static int compare_lines(const void *left, const void *right)
{
    return strverscmp(*(const char *const *)left, *(const char *const *)right);
}

bool former_members_print(const struct provision *i, const struct buf *members,
                          int64_t token_ttl_s)
{
    const char *lines[TOKENS_MAX];
    size_t count = 0;
    registry_each (line, members) {
        if (count < count_of(lines)) {
            lines[count++] = line;
        }
    }
    qsort((void *)lines, count, sizeof *lines, compare_lines);
    for (size_t k = 0; k < count; k++) {
        print_member(i, lines[k], token_ttl_s);
    }
    if (count > 0) {
        (void)puts("\nIf 'leave' names further flags, give them to 'join'. For "
                   "more tokens, run\n'keelfs token create'.");
    }
    return count > 0;
}
