#include "admin/status/failed_saves.h"

#include "lib/base/text.h"
#include "lib/net/loop.h"
#include "lib/pki/fields.h"

#define RECENT_S  86400
#define NAMES_MAX 5

static _Atomic int64_t last_ns;

void failed_saves_record(void)
{
    last_ns = loop_now_ns();
}

int64_t failed_saves_age_s(void)
{
    const int64_t at_ns = last_ns;
    return at_ns != 0 ? (loop_now_ns() - at_ns) / 1000000000 : -1;
}

void failed_saves_describe(struct buf *to)
{
    const int64_t age_s = failed_saves_age_s();
    if (age_s >= 0) {
        fields_set_number(to, FAILED_SAVE_FIELD, age_s);
    }
}

void failed_saves_diagnose(struct overview *o)
{
    scoped_buf names = {0};
    size_t count = 0;
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct machine_row *m = &o->machines[i];
        char age[32];
        if (m->failed_save_s >= 0 && m->failed_save_s < RECENT_S &&
            count++ < NAMES_MAX) {
            buf_printf(&names, "%s%s (%s ago)", count > 1 ? ", " : "", m->name,
                       overview_duration(m->failed_save_s, age));
        }
    }
    if (count > NAMES_MAX) {
        buf_printf(&names, " and %zu more", count - NAMES_MAX);
    }
    if (count > 0) {
        overview_add_problem(
            o, SEVERITY_NOTE, "failed_saves",
            "mounts have failed to save files on %s\nthe log there names the "
            "files: journalctl -t keelfs -g 'failed to save'",
            buf_text(&names));
    }
}
