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

/* --- the kinds --- */

static bool bool_number(const char *text, int64_t *ret)
{
    bool yes = false;
    const bool valid = text_bool(text, &yes);
    *ret = yes;
    return valid;
}

static const struct {
    const char *placeholder;
    bool (*number)(const char *text, int64_t *ret); /* NULL: it is a text */
    const char *malformed; /* what a value is when number() refuses it */
} kinds[] = {
    [FLAG_TEXT] = {" TEXT", NULL, NULL},
    [FLAG_SECRET] = {" TEXT", NULL, NULL},
    [FLAG_USER] = {" TEXT", NULL, NULL},
    [FLAG_TEXTS] = {" TEXT", NULL, NULL},
    [FLAG_JOINED] = {" TEXT", NULL, NULL},
    [FLAG_BOOL] = {"", bool_number, "neither true nor false"},
    [FLAG_INT] = {" N", flag_value_int, "not a whole number"},
    [FLAG_COUNT] = {" N", flag_value_int, "not a whole number"},
    [FLAG_DURATION] = {" TIME", duration_parse,
                       "not a duration (such as 500ms, 10s or 1h30m)"},
    [FLAG_TIME] = {" TIME", duration_parse_setting,
                   "not a duration (such as 500ms, 10s or 1h30m)"},
    [FLAG_SECONDS] = {" TIME", flag_value_seconds,
                      "not a whole number of seconds (such as 90 or 5m)"},
    [FLAG_MILLISECONDS] =
        {" TIME", flag_value_milliseconds,
         "not a whole number of milliseconds (such as 500 or 2s)"},
    [FLAG_SIZE] = {" SIZE", flag_value_size,
                   "not a size (such as 4096 or 8GiB)"},
    [FLAG_SIGNED_SIZE] = {" SIZE", flag_value_size,
                          "not a size (such as 4096 or 8GiB)"},
    [FLAG_URLS] = {" URLS", NULL, NULL},
    [FLAG_WORDS] = {" WORDS", NULL, NULL},
    [FLAG_CHOICE] = {" WORD", NULL, NULL},
    [FLAG_LIST] = {" DIR", NULL, NULL},
    [FLAG_GATE] = {"", bool_number, "neither true nor false"},
    [FLAG_GONE] = {"", NULL, NULL},
    [FLAG_GATES] = {" GATES", NULL, NULL},
};

const char *flag_placeholder(enum flag_kind kind)
{
    return kinds[kind].placeholder;
}

bool flag_number(enum flag_kind kind, const char *text, int64_t *ret)
{
    return kinds[kind].number != NULL && kinds[kind].number(text, ret);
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
    return row == f->count && f->syntax == FLAG_SYNTAX_ETCD && size > skip &&
                   strncmp(name, early, skip) == 0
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
    return flags_int(f, name) != 0;
}

int64_t flags_int(const struct flags *f, const char *name)
{
    const struct flag_setting *s = flags_setting(f, name);
    int64_t value;
    must(flag_number(f->table[s - f->settings].kind, s->value, &value));
    return value;
}

int64_t flags_duration_ns(const struct flags *f, const char *name)
{
    const int64_t ns = flags_int(f, name);
    return ns > 0 ? ns : 0;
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

static bool is_unsigned(enum flag_kind kind)
{
    return kind == FLAG_COUNT || kind == FLAG_SECONDS ||
           kind == FLAG_MILLISECONDS || kind == FLAG_SIZE;
}

/* origin: "--name", or the variable's name. */
static enum status check_value(const struct flags *f, const struct flag *row,
                               const char *origin, const char *value,
                               struct fault *reterr)
{
    int64_t number = 0;
    struct flag_url_error url;
    const char *malformed = flag_number(row->kind, value, &number)
                                ? NULL
                                : kinds[row->kind].malformed;
    const bool negative = is_unsigned(row->kind) && number < 0;
    if (f->syntax == FLAG_SYNTAX_ETCDCTL && (malformed != NULL || negative)) {
        return fault_set(reterr, ST_INVALID,
                         "invalid argument \"%s\" for \"--%s\" flag: %s", value,
                         row->name,
                         row->kind == FLAG_COUNT || negative
                             ? "the value must be a whole number, 0 or greater"
                             : malformed);
    }
    if (malformed != NULL) {
        return fault_set(reterr, ST_INVALID, "%s: '%s' is %s", origin, value,
                         malformed);
    }
    if (negative) {
        return fault_set(reterr, ST_INVALID, "%s: %s is negative", origin,
                         value);
    }
    if (value[0] == '\0') {
        return row->kind == FLAG_LIST
                   ? fault_set(reterr, ST_INVALID, "%s: the value is empty",
                               origin)
                   : ST_OK;
    }
    /* An empty list of allowed names would allow every name. */
    if (row->kind == FLAG_WORDS && strstr(row->name, "-allowed-") != NULL &&
        value[strspn(value, ", \t\r\n\v\f")] == '\0') {
        return fault_set(reterr, ST_INVALID,
                         "%s: '%s' contains no name: list the allowed names, "
                         "or remove the setting",
                         origin, value);
    }
    if (row->kind == FLAG_URLS && !flag_value_urls(value, &url)) {
        return fault_set(reterr, ST_INVALID, "%s: '%.*s': %s", origin, url.size,
                         url.url, url.why);
    }
    if (row->kind == FLAG_CHOICE && !is_choice(row->choices, value)) {
        return fault_set(reterr, ST_INVALID, "%s: '%s' is not one of: %s",
                         origin, value, row->choices);
    }
    return ST_OK;
}

/* "Name=true,Other=false" */
static enum status set_gates(struct flags *f, enum flag_source source,
                             const char *origin, const char *value,
                             struct fault *reterr)
{
    const char *part;
    size_t size;
    while ((part = comma_list_next(&value, &size)) != NULL) {
        char *name = flags_keep(f, strndup(part, size));
        char *on = name + strcspn(name, "= \t");
        size_t row = 0;
        on += strspn(on, " \t");
        if (*on != '=') {
            return fault_set(reterr, ST_INVALID,
                             "%s: the feature gate '%s' must be written as "
                             "Name=true or Name=false",
                             origin, name);
        }
        *on++ = '\0';
        on += strspn(on, " \t");
        name[strcspn(name, " \t")] = '\0';
        while (row < f->count && (f->table[row].kind != FLAG_GATE ||
                                  strcmp(f->table[row].choices, name) != 0)) {
            row++;
        }
        if (row == f->count) {
            return fault_set(reterr, ST_INVALID,
                             "%s: unknown feature gate '%s'", origin, name);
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
        return fault_set(
            reterr, ST_INVALID,
            "%s and %s are two names for the same flag: give only one of them",
            s->origin, origin);
    }
    enum status st = check_value(f, flag, origin, value, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (flag->kind == FLAG_LIST && s->count == FLAG_LIST_MAX) {
        st = fault_set(reterr, ST_TOO_MANY, "%s: given more than %d times",
                       origin, FLAG_LIST_MAX);
    } else if (flag->kind == FLAG_LIST || flag->kind == FLAG_TEXTS) {
        s->values = xrealloc(s->values, (s->count + 1) * sizeof s->values[0]);
        s->values[s->count++] = value;
    } else if (flag->kind == FLAG_JOINED && s->source == source) {
        char *all = NULL;
        must(asprintf(&all, "%s,%s", s->value, value) >= 0);
        value = flags_keep(f, all);
    } else if (flag->kind == FLAG_GATES) {
        st = set_gates(f, source, origin, value, reterr);
    } else if (flag->kind == FLAG_URLS || flag->kind == FLAG_WORDS) {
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

struct line {
    int argc;
    char *const *argv;
    int next;
    const char *word; /* the flag that is being read */
};

char *args_hide(const char *argument)
{
    char *own = strdup(argument);
    memset((char *)(uintptr_t)argument, '*', strlen(argument));
    return own;
}

/* What the command gets in the place of what is secret in the line. */
static const char *hidden(enum flag_kind kind, const char *value)
{
    const char *colon = strchr(value, ':');
    if (kind == FLAG_SECRET) {
        return args_hide(value); /* until the process ends */
    }
    if (kind == FLAG_USER && colon != NULL) {
        char *own = strdup(value);
        free(args_hide(colon + 1));
        return own;
    }
    return value;
}

/* name: as it was given, up to a '='.  value is NULL when it is not in the
 * flag's own word. */
static enum status read_value(struct flags *f, size_t row, const char *name,
                              const char *value, struct line *l,
                              struct fault *reterr)
{
    const enum flag_kind kind = f->table[row].kind;
    char origin[96];
    (void)snprintf(origin, sizeof origin, "--%.*s", (int)strcspn(name, "="),
                   name);
    if (value == NULL && flag_placeholder(kind)[0] == '\0') {
        value = "true";
    } else if (value == NULL && l->next < l->argc) {
        value = l->argv[l->next++];
    } else if (value == NULL) {
        return f->syntax == FLAG_SYNTAX_ETCD
                   ? fault_set(reterr, ST_INVALID, "%s: a value is required",
                               origin)
                   : fault_set(reterr, ST_INVALID, "flag needs an argument: %s",
                               l->word);
    }
    if (kind == FLAG_TEXT && f->settings[row].source == FLAG_FROM_LINE &&
        strcmp(f->settings[row].value, value) != 0) {
        f->repeated = &f->table[row];
    }
    return flags_set(f, row, FLAG_FROM_LINE, origin, hidden(kind, value),
                     reterr);
}

static enum status read_name(struct flags *f, struct line *l,
                             struct fault *reterr)
{
    const bool etcd = f->syntax == FLAG_SYNTAX_ETCD;
    const char *name = l->word + 1 + (l->word[1] == '-');
    const size_t size = strcspn(name, "=");
    if (strcmp(name, "help") == 0 || (etcd && strcmp(name, "h") == 0)) {
        f->help = true;
        return ST_OK;
    }
    if (etcd && strcmp(name, "version") == 0) {
        f->version = true;
        return ST_OK;
    }
    const size_t row = flags_row(f, name, size);
    if (row == f->count) {
        return etcd ? unknown_flag(f, name, (int)size, reterr)
                    : fault_set(reterr, ST_INVALID, "unknown flag: --%.*s",
                                (int)size, name);
    }
    return read_value(f, row, name, name[size] == '=' ? name + size + 1 : NULL,
                      l, reterr);
}

static enum status read_letters(struct flags *f, struct line *l,
                                struct fault *reterr)
{
    enum status st = ST_OK;
    for (const char *c = l->word + 1; st == ST_OK && *c != '\0'; c++) {
        const char *letter = memchr(f->letters, *c, f->count);
        if (*c == 'h') {
            f->help = true;
            continue;
        }
        if (letter == NULL) {
            return fault_set(reterr, ST_INVALID,
                             "unknown shorthand flag: '%c' in %s", *c, l->word);
        }
        const size_t row = (size_t)(letter - f->letters);
        const char *value = c[1] == '=' ? c + 2 : c + 1;
        if (f->table[row].kind != FLAG_BOOL) {
            return read_value(f, row, f->table[row].name,
                              *value != '\0' ? value : NULL, l, reterr);
        }
        st = read_value(f, row, f->table[row].name, NULL, l, reterr);
    }
    return st;
}

enum status flags_read_line(struct flags *f, int argc, char *const *argv,
                            struct fault *reterr)
{
    const bool etcd = f->syntax == FLAG_SYNTAX_ETCD;
    struct line l = {.argc = argc, .argv = argv};
    bool dashes = false; /* `--` was seen */
    enum status st = ST_OK;
    while (st == ST_OK && l.next < argc) {
        l.word = argv[l.next++];
        const bool is_flag = !dashes && l.word[0] == '-' && l.word[1] != '\0';
        if (!is_flag && f->words == NULL) {
            st = fault_set(reterr, ST_INVALID,
                           "'%s' is not a flag: flags begin with --", l.word);
        } else if (!is_flag) {
            f->words[f->words_count++] = l.word;
            f->words_before_dashes += !dashes;
        } else if (!etcd && strcmp(l.word, "--") == 0) {
            dashes = true;
        } else if (etcd || l.word[1] == '-') {
            st = read_name(f, &l, reterr);
        } else {
            st = read_letters(f, &l, reterr);
        }
    }
    return st;
}
