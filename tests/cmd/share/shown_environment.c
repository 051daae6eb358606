#include "tests/cmd/share/shown_environment.h"

#include "cmd/local/units.h"
#include "cmd/share/settings.h"
#include "lib/pki/fields.h"

static struct buf unit;

__typeof__(unit_read_one) fake_unit_read_one __asm__("__wrap_unit_read_one");
const struct buf *fake_unit_read_one(struct arena *arena, const char *name)
{
    (void)arena;
    (void)name;
    return &unit;
}

void shown_environment_load(const char *text, struct buf *ret_variables)
{
    unit = (struct buf){0};
    fields_set(&unit, "LoadState", "loaded");
    fields_set(&unit, "Environment", text);
    must(share_settings_load("app", ret_variables));
    buf_fini(&unit);
}
