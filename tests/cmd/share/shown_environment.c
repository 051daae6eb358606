#include "tests/cmd/share/shown_environment.h"

#include "cmd/local/units.h"
#include "cmd/share/settings.h"
#include "lib/pki/fields.h"

static struct buf unit;

__typeof__(units_read) fake_units_read __asm__("__wrap_units_read");
bool fake_units_read(struct arena *arena, const struct buf *names,
                     struct units *ret)
{
    (void)arena;
    (void)names;
    *ret = (struct units){&unit, 1};
    return true;
}

void shown_environment_load(const char *text, struct buf *ret_variables)
{
    unit = (struct buf){0};
    fields_set(&unit, "LoadState", "loaded");
    fields_set(&unit, "Environment", text);
    must(share_settings_load("app", ret_variables));
    buf_fini(&unit);
}
