#include "cmd/share/settings.h"

#include "cmd/local/share_name.h"
#include "cmd/share/known_services.h"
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

TEST(settings, the_last_line_may_lack_its_line_break)
{
    scoped_buf text = {0};
    buf_puts(&text, "[Service]\nNice=5");
    set(&text, "TRIAL", "no");
    EXPECT_TEXT(buf_text(&text),
                "[Service]\nNice=5\nEnvironment=\"TRIAL=no\"\n");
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

TEST(settings, a_service_is_known_by_the_names_of_other_distributions)
{
    static const char *const rows[][2] = {
        {"redis-server.service", "redis.service"},
        {"valkey-server.service", "valkey@a.service"},
        {"apache2.service", "httpd.service"},
        {"smbd.service", "smb.service"},
        {"isc-dhcp-server.service", "dhcpd.service"}};
    for (size_t i = 0; i < count_of(rows); i++) {
        scoped_arena arena = {0};
        struct known_service known[2];
        for (size_t n = 0; n < 2; n++) {
            scoped_buf units = {0};
            buf_puts(&units, rows[i][n]);
            buf_append_byte(&units, 0);
            known[n] = known_service_of(&arena, &units);
        }
        EXPECT(known[1].keeps_own_writes || known[1].check[0] != '\0');
        EXPECT_INT(known[1].keeps_own_writes, known[0].keeps_own_writes);
        EXPECT_TEXT(known[1].check, known[0].check);
    }
}

/* After the prefix, the names are those of `systemd-escape --path`. */
TEST(settings, a_path_names_its_share)
{
    static const char *const rows[][3] = {
        {"/etc//sudoers.d/", "path--etc-sudoers.d", "/etc/sudoers.d"},
        {"/opt/my-app/a b", "path--opt-my\\x2dapp-a\\x20b", "/opt/my-app/a b"},
        {"/.x", "path--\\x2ex", "/.x"}};
    for (size_t i = 0; i < count_of(rows); i++) {
        scoped_buf name = {0}, path = {0};
        EXPECT(share_name_of_path(rows[i][0], &name));
        EXPECT_TEXT(buf_text(&name), rows[i][1]);
        EXPECT_TEXT(share_name_put_argument(rows[i][1], &path), rows[i][2]);
    }
    scoped_buf refused = {0};
    EXPECT(!share_name_of_path("/", &refused));
    EXPECT(!share_name_of_path("/etc/../root", &refused));
}

TEST(settings, a_path_has_no_units_and_the_check_of_its_row)
{
    scoped_arena arena = {0};
    scoped_buf variables = {0};
    fields_set(&variables, "DIRECTORY", "/etc/sudoers.d");
    const struct share_settings s =
        share_settings_of(&arena, "path--etc-sudoers.d", &variables);
    EXPECT(!s.has_service);
    EXPECT_TEXT(s.units, "");
    EXPECT_TEXT(s.check, "visudo -cf /etc/sudoers");
}
