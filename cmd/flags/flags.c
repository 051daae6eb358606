/* Reading command lines and environments by a table of flags. */

#include "cmd/flags/flags.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/flags/flag_value.h"
#include "cmd/flags/flags_internal.h"
#include "cmd/flags/nearest.h"

void flags_init(struct flags *f, const struct flag *table, size_t count)
{
    must(count > 0);
    *f = (struct flags){.table = table, .count = count};
    f->settings = xcalloc(count, sizeof f->settings[0]);
    for (size_t i = 0; i < count; i++) {
        f->settings[i].value = table[i].normal;
    }
}

void flags_fini(struct flags *f)
{
    for (size_t i = 0; f->settings != NULL && i < f->count; i++) {
        free(f->settings[i].values);
    }
    for (size_t i = 0; i < f->texts_count; i++) {
        free(f->texts[i]);
    }
    free(f->texts);
    free(f->notes);
    free(f->settings);
    *f = (struct flags){0};
}

char *flags_keep(struct flags *f, char *text)
{
    must(text != NULL);
    f->texts = xrealloc(f->texts, (f->texts_count + 1) * sizeof f->texts[0]);
    f->texts[f->texts_count++] = text;
    return text;
}

void flags_note(struct flags *f, const char *format, ...)
{
    char *text = NULL;
    va_list args;
    va_start(args, format);
    must(vasprintf(&text, format, args) >= 0);
    va_end(args);
    f->notes = xrealloc(f->notes, (f->notes_count + 1) * sizeof f->notes[0]);
    f->notes[f->notes_count++] = flags_keep(f, text);
}

/* --- the rows --- */

static size_t find(const struct flags *f, const char *name, size_t size)
{
    size_t i = 0;
    while (i < f->count && (strncmp(f->table[i].name, name, size) != 0 ||
                            f->table[i].name[size] != '\0')) {
        i++;
    }
    return i;
}

size_t flags_row(const struct flags *f, const char *name, size_t size)
{
    static const char early[] = "experimental-";
    const size_t skip = sizeof early - 1;
    const size_t row = find(f, name, size);
    return row == f->count && size > skip && strncmp(name, early, skip) == 0
               ? find(f, name + skip, size - skip)
               : row;
}

const struct flag_setting *flags_setting(const struct flags *f,
                                         const char *name)
{
    const size_t row = flags_row(f, name, strlen(name));
    must(row < f->count);
    return &f->settings[row];
}

bool flags_given(const struct flags *f, const char *name)
{
    return flags_setting(f, name)->source != FLAG_FROM_DEFAULT;
}

const char *flags_text(const struct flags *f, const char *name)
{
    return flags_setting(f, name)->value;
}

bool flags_bool(const struct flags *f, const char *name)
{
    bool value;
    must(flag_value_bool(flags_text(f, name), &value));
    return value;
}

int64_t flags_int(const struct flags *f, const char *name)
{
    int64_t value;
    must(flag_value_int(flags_text(f, name), &value));
    return value;
}

int64_t flags_duration_ns(const struct flags *f, const char *name)
{
    int64_t value;
    must(flag_value_duration(flags_text(f, name), &value));
    return value > 0 ? value : 0;
}

const char *flags_nearest(const struct flags *f, const char *word)
{
    const char *nearest = NULL;
    size_t best = nearest_distance_max(word) + 1;
    for (size_t i = 0; i < f->count; i++) {
        const size_t distance = nearest_distance(word, f->table[i].name);
        if (distance < best) {
            best = distance;
            nearest = f->table[i].name;
        }
    }
    return nearest;
}

/* --- values --- */

static bool is_choice(const char *choices, const char *value)
{
    const size_t size = strlen(value);
    while (*choices != '\0') {
        const size_t word = strcspn(choices, " ");
        if (word == size && memcmp(choices, value, size) == 0) {
            return true;
        }
        choices += word;
        choices += *choices == ' ';
    }
    return false;
}

/* origin: "--name", or the variable's name. */
static enum status check_value(const struct flag *row, const char *origin,
                               const char *value, struct fault *reterr)
{
    bool yes;
    int64_t number;
    struct flag_url_error url;
    switch (row->kind) {
    case FLAG_TEXT:
    case FLAG_WORDS:
    case FLAG_GATES:
    case FLAG_GONE:
        return ST_OK;
    case FLAG_LIST:
        return value[0] != '\0' ? ST_OK
                                : fault_set(reterr, ST_INVALID,
                                            "%s: the value is empty", origin);
    case FLAG_BOOL:
    case FLAG_GATE:
        return flag_value_bool(value, &yes)
                   ? ST_OK
                   : fault_set(reterr, ST_INVALID,
                               "%s: '%s' is neither true nor false", origin,
                               value);
    case FLAG_INT:
    case FLAG_COUNT:
        if (!flag_value_int(value, &number)) {
            return fault_set(reterr, ST_INVALID,
                             "%s: '%s' is not a whole number", origin, value);
        }
        return number >= 0 || row->kind == FLAG_INT
                   ? ST_OK
                   : fault_set(reterr, ST_INVALID, "%s: %s is negative", origin,
                               value);
    case FLAG_DURATION:
        return flag_value_duration(value, &number)
                   ? ST_OK
                   : fault_set(reterr, ST_INVALID,
                               "%s: '%s' is not a length of time (write 500ms, "
                               "10s, 1h30m)",
                               origin, value);
    case FLAG_URLS:
        return value[0] == '\0' || flag_value_urls(value, &url)
                   ? ST_OK
                   : fault_set(reterr, ST_INVALID, "%s: '%.*s' %s", origin,
                               url.size, url.url, url.why);
    case FLAG_CHOICE:
        return value[0] == '\0' || is_choice(row->choices, value)
                   ? ST_OK
                   : fault_set(reterr, ST_INVALID, "%s: '%s' is not one of: %s",
                               origin, value, row->choices);
    }
    unreachable("kind of flag");
}

static enum status add_to_list(struct flag_setting *s, const char *origin,
                               const char *value, struct fault *reterr)
{
    if (s->count == FLAG_LIST_MAX) {
        return fault_set(reterr, ST_TOO_MANY, "%s: given more than %d times",
                         origin, FLAG_LIST_MAX);
    }
    if (s->values == NULL) {
        s->values = xcalloc(FLAG_LIST_MAX, sizeof s->values[0]);
    }
    s->values[s->count++] = value;
    return ST_OK;
}

/* "Name=true,Other=false" */
static enum status set_gates(struct flags *f, enum flag_source source,
                             const char *origin, const char *value,
                             struct fault *reterr)
{
    const char *part;
    size_t size;
    while ((part = flag_value_part(&value, &size)) != NULL) {
        char *name = flags_keep(f, strndup(part, size));
        char *on = name + strcspn(name, "= \t");
        size_t row = 0;
        on += strspn(on, " \t");
        if (*on != '=') {
            return fault_set(reterr, ST_INVALID,
                             "%s: '%s' is not of the form Name=true", origin,
                             name);
        }
        *on++ = '\0';
        on += strspn(on, " \t");
        name[strcspn(name, " \t")] = '\0';
        while (row < f->count && (f->table[row].kind != FLAG_GATE ||
                                  strcmp(f->table[row].choices, name) != 0)) {
            row++;
        }
        if (row == f->count) {
            return fault_set(reterr, ST_INVALID, "%s: there is no gate '%s'",
                             origin, name);
        }
        char gate[160];
        (void)snprintf(gate, sizeof gate, "%s=%s", origin, name);
        const enum status st = flags_set(f, row, source, gate, on, reterr);
        if (st != ST_OK) {
            return st;
        }
    }
    return ST_OK;
}

enum status flags_set(struct flags *f, size_t row, enum flag_source source,
                      const char *origin, const char *value,
                      struct fault *reterr)
{
    must(row < f->count);
    const struct flag *flag = &f->table[row];
    struct flag_setting *s = &f->settings[row];
    if (s->source > source) {
        s->shadowed = flags_keep(f, strdup(origin));
        return ST_OK;
    }
    if (s->source == source && source != FLAG_FROM_DEFAULT &&
        strcmp(s->origin, origin) != 0) {
        return fault_set(reterr, ST_INVALID,
                         "%s and %s are the same flag: give one of them",
                         s->origin, origin);
    }
    enum status st = check_value(flag, origin, value, reterr);
    if (st == ST_OK && flag->kind == FLAG_LIST) {
        st = add_to_list(s, origin, value, reterr);
    } else if (st == ST_OK && flag->kind == FLAG_GATES) {
        st = set_gates(f, source, origin, value, reterr);
    } else if (st == ST_OK &&
               (flag->kind == FLAG_URLS || flag->kind == FLAG_WORDS)) {
        value = flags_keep(f, flag_value_list(value));
    } else if (flag->kind == FLAG_CHOICE && value[0] == '\0') {
        value = flag->normal;
    }
    if (st != ST_OK) {
        return st;
    }
    s->source = source;
    s->value = value;
    s->origin = flags_keep(f, strdup(origin));
    return ST_OK;
}

/* --- the command line --- */

static enum status unknown_flag(const struct flags *f, const char *word,
                                int size, struct fault *reterr)
{
    char name[64];
    (void)snprintf(name, sizeof name, "%.*s", size, word);
    const char *nearest =
        size < (int)sizeof name ? flags_nearest(f, name) : NULL;
    return nearest != NULL
               ? fault_set(reterr, ST_INVALID,
                           "unknown flag '--%.*s': did you mean '--%s'?", size,
                           word, nearest)
               : fault_set(reterr, ST_INVALID, "unknown flag '--%.*s'", size,
                           word);
}

/* Never takes the next word for its value. */
static bool is_switch(const struct flag *row)
{
    return row->kind == FLAG_BOOL || row->kind == FLAG_GATE ||
           row->kind == FLAG_GONE;
}

/* Reads argv[at] and perhaps the word behind it; *ret_next is the next one. */
static enum status read_word(struct flags *f, int argc, char *const *argv,
                             int at, int *ret_next, struct fault *reterr)
{
    const char *word = argv[at];
    if (word[0] != '-' || word[1] == '\0') {
        return fault_set(reterr, ST_INVALID,
                         "'%s' is not a flag: flags begin with --", word);
    }
    const char *name = word + 1 + (word[1] == '-');
    const size_t size = strcspn(name, "=");
    *ret_next = at + 1;
    if (strcmp(name, "help") == 0 || strcmp(name, "h") == 0) {
        f->help = true;
        return ST_OK;
    }
    if (strcmp(name, "version") == 0) {
        f->version = true;
        return ST_OK;
    }
    const size_t row = flags_row(f, name, size);
    if (row == f->count) {
        return unknown_flag(f, name, (int)size, reterr);
    }
    char origin[96];
    (void)snprintf(origin, sizeof origin, "--%.*s", (int)size, name);
    if (name[size] == '=') {
        return flags_set(f, row, FLAG_FROM_LINE, origin, name + size + 1,
                         reterr);
    }
    if (is_switch(&f->table[row])) {
        return flags_set(f, row, FLAG_FROM_LINE, origin, "true", reterr);
    }
    if (at + 1 == argc) {
        return fault_set(reterr, ST_INVALID, "%s: its value is missing",
                         origin);
    }
    *ret_next = at + 2;
    return flags_set(f, row, FLAG_FROM_LINE, origin, argv[at + 1], reterr);
}

enum status flags_read_line(struct flags *f, int argc, char *const *argv,
                            struct fault *reterr)
{
    int at = 0;
    while (at < argc) {
        const enum status st = read_word(f, argc, argv, at, &at, reterr);
        if (st != ST_OK) {
            return st;
        }
    }
    return ST_OK;
}
