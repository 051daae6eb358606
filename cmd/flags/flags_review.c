/* What is to be said about the flags that were given: which of them this
 * version does not honour, and which it refuses. */

#include "cmd/flags/flags.h"

#include <stdio.h>
#include <string.h>

#include "cmd/flags/flags_internal.h"

static bool is_normal(const struct flag *row, const char *value)
{
    int64_t x, y;
    return strcmp(row->normal, value) == 0 ||
           (flag_number(row->kind, row->normal, &x) &&
            flag_number(row->kind, value, &y) && x == y);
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
