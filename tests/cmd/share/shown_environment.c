#include "tests/cmd/share/shown_environment.h"

#include "cmd/local/units.h"
#include "cmd/share/settings.h"
#include "lib/base/text.h"

static struct unit *unit;

typeof(unit_read_one) fake_unit_read_one __asm__("__wrap_unit_read_one");
const struct unit *fake_unit_read_one(struct arena *arena, const char *name)
{
    (void)arena;
    (void)name;
    return unit;
}

void shown_environment_load(const char *text, struct buf *ret_variables)
{
    scoped_arena arena = {0};
    scoped_buf output = {0};
    buf_printf(&output, "LoadState=loaded\nEnvironment=%.*s",
               (int)strcspn(text, "\n"), text);
    unit = units_parse(&arena, buf_bytes(&output)).all;
    must(share_settings_load("app", ret_variables));
    unit = NULL;
}
