#include "cmd/share/settings.h"

#include "lib/base/text.h"
#include "lib/pki/fields.h"
#include "tests/cmd/share/shown_environment.h"
#include "tests/support/test.h"

static void set(struct buf *drop_in, const char *name, const char *value)
{
    scoped_buf variables = {0};
    fields_set(&variables, name, value);
    share_drop_in_change(drop_in, &variables);
}

/* The expected lines follow systemd.syntax(7) and systemd.unit(5). */
TEST(settings, a_value_is_quoted_for_systemd)
{
    static const char *const rows[][2] = {
        {"", ""},
        {"nginx -t", "nginx -t"},
        {"date +%s $HOME 'a' \303\244", "date +%%s $HOME 'a' \303\244"},
        {"echo \"a\" \\", "echo \\\"a\\\" \\\\"},
        {"a\nExecStart=b\t1", "a\\012ExecStart=b\\0111"}};
    for (size_t i = 0; i < count_of(rows); i++) {
        scoped_buf text = {0}, wanted = {0};
        set(&text, "CHECK", rows[i][0]);
        buf_printf(&wanted, "[Service]\nEnvironment=\"CHECK=%s\"\n",
                   rows[i][1]);
        EXPECT_TEXT(strchr(buf_text(&text), '['), buf_text(&wanted));
    }
}

TEST(settings, a_change_keeps_the_other_lines)
{
    scoped_buf text = {0};
    buf_puts(&text, "[Service]\nEnvironment=\"CHECKS=a\"\nNice=5\n");
    set(&text, "IGNORE", "\nEnvironment=\"CHECK=b");
    set(&text, "CHECK", "c");
    set(&text, "TRIAL", "yes");
    set(&text, "CHECK", "d");
    EXPECT_TEXT(buf_text(&text),
                "[Service]\nEnvironment=\"CHECKS=a\"\nNice=5\n"
                "Environment=\"IGNORE=\\012Environment=\\\"CHECK=b\"\n"
                "Environment=\"CHECK=d\"\nEnvironment=\"TRIAL=yes\"\n");
}

TEST(settings, the_environment_is_read_as_systemctl_shows_it)
{
    scoped_arena arena = {0};
    scoped_buf variables = {0};
    shown_environment_load(
        "DIRECTORY=/etc/app// KEELFS_MOUNT=/cluster/:/other TRIAL=yes IGNORE= "
        "\"CHECK=a=\\\"\\$b\\\" \\\\\\n\\t\\0331\"",
        &variables);
    const struct share_settings s =
        share_settings_of(&arena, "app", &variables);
    EXPECT_TEXT(s.check, "a=\"$b\" \\\n\t\0331");
    EXPECT_TEXT(s.roots[0].local, "/etc/app");
    EXPECT_TEXT(s.roots[0].source, "/cluster/etc/app");
    EXPECT_TEXT(s.units, "app.service");
    EXPECT_TEXT(s.ignore, "");
    EXPECT(s.has_trial && !s.restarts);
}
