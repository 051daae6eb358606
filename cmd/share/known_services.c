#include "cmd/share/known_services.h"

#include <fnmatch.h>

#include "cmd/local/units.h"
#include "lib/base/text.h"
#include "lib/pki/env_file.h"

/* Debian 12's ccache overlooks a change of an embedded file, unless it finds
 * the word __TIME__ here. */
static const char known_services[] = {
#embed "known_services.conf" suffix(, 0)
};

/* Returns false if the unit or absolute path has no row. */
static bool read_row(const char *name, struct buf *ret)
{
    for (const char *at = known_services; *at != '\0';) {
        scoped_buf text = {0}, pattern = {0};
        const char *end = strstr(at, "\n\n");
        end = end != NULL ? end + 2 : at + strlen(at);
        buf_printf(&text, "%.*s", (int)(end - at), at);
        buf_clear(ret);
        env_file_parse(buf_text(&text), ret);
        if (name[0] == '/') {
            buf_printf(&pattern, "@(%s)", fields_get(ret, "PATHS"));
        } else {
            buf_printf(&pattern, "@(%s)?(@*).service",
                       fields_get(ret, "UNITS"));
        }
        if (fnmatch(buf_text(&pattern), name, FNM_EXTMATCH) == 0) {
            return true;
        }
        at = end;
    }
    buf_clear(ret);
    return false;
}

static const char *join(struct arena *arena, const struct buf *list,
                        const char *before, const char *between,
                        const char *after)
{
    scoped_buf text = {0};
    registry_each (item, list) {
        const bool is_alone = strlen(item) + 1 == list->size;
        buf_printf(&text, "%s%s%s%s", text.size > 0 ? between : "",
                   is_alone ? "" : before, item, is_alone ? "" : after);
    }
    return arena_text(arena, buf_bytes(&text));
}

struct known_service known_service_of(struct arena *arena,
                                      const struct buf *units)
{
    struct known_service known = {.reloads = units->size > 0};
    scoped_buf checks = {0}, patterns = {0}, keywords = {0};
    scoped_buf compiled = {0}, compilers = {0};
    registry_each (unit, units) {
        scoped_buf row = {0};
        const bool has_row = read_row(unit, &row);
        const bool reloads = fields_has(&row, "RELOAD", "yes");
        known.needs_restart |= has_row && !reloads;
        known.reloads &= reloads;
        known.keeps_own_writes |= fields_has(&row, "OWN_WRITES", "local");
        if (!fields_has(&row, "CHECK", "")) {
            unit_list_add(&checks, fields_get(&row, "CHECK"));
        }
        if (!fields_has(&row, "IGNORE", "")) {
            unit_list_add(&patterns, fields_get(&row, "IGNORE"));
        }
        if (!fields_has(&row, "OWN_LINES", "")) {
            unit_list_add(&keywords, fields_get(&row, "OWN_LINES"));
        }
        if (!fields_has(&row, "COMPILE", "")) {
            unit_list_add(&compiled, fields_get(&row, "COMPILED"));
            unit_list_add(&compilers, fields_get(&row, "COMPILE"));
        }
    }
    known.check = join(arena, &checks, "(", " && ", ")");
    known.ignore = join(arena, &patterns, "", " ", "");
    known.own_lines = join(arena, &keywords, "", " ", "");
    known.compiled = join(arena, &compiled, "", " ", "");
    known.compile = join(arena, &compilers, "(", " && ", ")");
    return known;
}

struct known_service known_path_of(struct arena *arena, const char *path)
{
    scoped_buf list = {0};
    unit_list_add(&list, path);
    return known_service_of(arena, &list);
}
