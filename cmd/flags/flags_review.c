/* What is to be said about the flags that were given: which of them this
 * version does not honour, and which it refuses. */

#include "cmd/flags/flags.h"

#include <stdio.h>
#include <string.h>

#include "cmd/flags/flag_value.h"

static bool is_normal(const struct flag *row, const char *value)
{
    bool a, b;
    int64_t x, y;
    switch (row->kind) {
    case FLAG_BOOL:
    case FLAG_GATE:
        return flag_value_bool(row->normal, &a) && flag_value_bool(value, &b) &&
               a == b;
    case FLAG_INT:
    case FLAG_COUNT:
        return flag_value_int(row->normal, &x) && flag_value_int(value, &y) &&
               x == y;
    case FLAG_DURATION:
        return flag_value_duration(row->normal, &x) &&
               flag_value_duration(value, &y) && x == y;
    case FLAG_TEXT:
    case FLAG_URLS:
    case FLAG_WORDS:
    case FLAG_CHOICE:
    case FLAG_LIST:
    case FLAG_GATES:
    case FLAG_GONE:
        return strcmp(row->normal, value) == 0;
    }
    unreachable("kind of flag");
}

/* What is not done here does not matter when nobody asked for it. */
static bool deserves_warning(const struct flag *row,
                             const struct flag_setting *s)
{
    return (row->fate == FLAG_LATER || row->fate == FLAG_MOOT) &&
           s->value[0] != '\0' && !is_normal(row, s->value);
}

enum status flags_review(const struct flags *f,
                         void (*warn)(void *arg, const char *line), void *arg,
                         struct fault *reterr)
{
    for (size_t i = 0; i < f->notes_count; i++) {
        warn(arg, f->notes[i]);
    }
    for (size_t i = 0; i < f->count; i++) {
        const struct flag *row = &f->table[i];
        const struct flag_setting *s = &f->settings[i];
        char line[512];
        if (s->shadowed != NULL) {
            (void)snprintf(line, sizeof line, "%s: overridden by %s",
                           s->shadowed, s->origin);
            warn(arg, line);
        }
        if (s->source == FLAG_FROM_DEFAULT) {
            continue;
        }
        if (row->fate == FLAG_REFUSED && !is_normal(row, s->value)) {
            return fault_set(reterr, ST_INVALID, "%s: %s", s->origin,
                             row->note);
        }
        if (deserves_warning(row, s)) {
            (void)snprintf(line, sizeof line, "%s: %s", s->origin, row->note);
            warn(arg, line);
        }
    }
    return ST_OK;
}
