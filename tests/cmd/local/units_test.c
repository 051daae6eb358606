/* The texts are those of systemctl 252. */

#include "cmd/local/units.h"

#include "lib/base/text.h"
#include "lib/pki/fields.h"
#include "tests/support/test.h"

TEST(units, lists_are_unquoted_and_single_values_are_not)
{
    scoped_arena arena = {0};
    const struct units found = units_parse(
        &arena, bytes_of("Id=app@a\\x2db.service\n"
                         "Names=\"app@a\\\\x2db.service\" alias.service\n"
                         "Environment=A=1 \"B=a \\\"b\\\"\\n\\033\" A=2\n"
                         "EnvironmentFiles=/my a (ignore_errors=no)\n"
                         "EnvironmentFiles=/b (ignore_errors=yes)\n"));
    EXPECT(found.count == 1);
    const struct unit *u = found.all;
    EXPECT_TEXT(u->id, "app@a\\x2db.service");
    EXPECT(unit_list_has(&u->names, u->id));
    EXPECT(unit_list_has(&u->names, "alias.service"));
    EXPECT(!unit_list_has(&u->names, "alias"));
    EXPECT_TEXT(fields_get(&u->environment, "A"), "2");
    EXPECT_TEXT(fields_get(&u->environment, "B"), "a \"b\"\n\033");
    EXPECT(unit_list_has(&u->environment_files, "/my a"));
    EXPECT(unit_list_has(&u->environment_files, "/b"));
}

TEST(units, lines_in_a_command_are_no_properties)
{
    scoped_arena arena = {0};
    const struct units found = units_parse(
        &arena,
        bytes_of("ActiveState=activating\nSubState=auto-restart-"
                 "queued\nNRestarts=3\n"
                 "ExecStop={ path=/bin/sh ; argv[]=sh -c a\n\nJob=1\n ; "
                 "ignore_errors=no }\n"
                 "ExecReload={ path=/bin/true ; argv[]=/bin/true ; "
                 "ignore_errors=no }\n"
                 "Job=\nType=notify-reload\nReloadResult=success\n\n"
                 "ActiveState=unheard-of\nJob=7\nReloadResult=exit-code\n"));
    EXPECT(found.count == 2);
    const struct unit *a = &found.all[0], *b = &found.all[1];
    EXPECT(a->active == SYSTEMD_ACTIVATING && a->sub == SUB_AUTO_RESTART);
    EXPECT(a->type == UNIT_TYPE_NOTIFY && a->restarts == 3);
    EXPECT(a->has_stop_command && !a->has_reload_command);
    EXPECT(!a->has_job && !a->reload_has_failed);
    EXPECT(b->active == SYSTEMD_OTHER && b->has_job && b->reload_has_failed);
    EXPECT_TEXT(b->status_text, "");
}

TEST(units, a_refresh_is_a_kind_of_reload)
{
    scoped_arena arena = {0};
    const struct units found =
        units_parse(&arena, bytes_of("ActiveState=refreshing\n"));
    EXPECT(found.count == 1 && found.all[0].active == SYSTEMD_RELOADING);
}

TEST(units, a_delay_after_the_boot_is_no_interval)
{
    scoped_arena arena = {0};
    const struct units found = units_parse(
        &arena,
        bytes_of("TimersMonotonic={ OnBootUSec=1s ; next_elapse=0 }\n\n"
                 "TimersMonotonic={ OnUnitActiveUSec=5s ; next_elapse=0 }\n"
                 "TimersMonotonic={ OnBootUSec=1s ; next_elapse=0 }\n\n"
                 "TimersMonotonic={ OnActiveUSec=5s ; next_elapse=0 }\n"));
    EXPECT(found.count == 3 && !found.all[0].has_interval);
    EXPECT(found.all[1].has_interval && found.all[2].has_interval);
}

TEST(units, a_dependency_keeps_its_backslashes)
{
    scoped_buf text = {0};
    unit_put_dependency(&text, "a\\x2db.service");
    EXPECT_TEXT(buf_text(&text), "a\\\\x2db.service");
}
