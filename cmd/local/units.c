#include "cmd/local/units.h"

#include <fnmatch.h>
#include <stddef.h>

#include "lib/base/clock.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

#define NAME_SIZE_MAX 200

/* --- running systemctl --- */

static struct child child_of(struct arena *arena, const struct systemctl *call)
{
    size_t given = 0, count = 0;
    const size_t units_size = call->units != NULL ? call->units->size : 0;
    /* Without a unit, reset-failed would act on all. */
    must(call->units == NULL || units_size > 0);
    while (call->words[given] != NULL) {
        given++;
    }
    const char **words =
        (const char **)arena_new(arena, given + units_size + 4, sizeof *words);
    words[count++] = "systemctl";
    for (size_t i = 0; i < given; i++) {
        words[count++] = call->words[i];
    }
    if (call->units != NULL) {
        words[count++] = "--";
        registry_each (name, call->units) {
            words[count++] = name;
        }
    } else if (call->unit != NULL) {
        words[count++] = "--";
        words[count++] = call->unit;
    }
    return (struct child){.words = words,
                          .output = CHILD_NULL,
                          .error = call->is_silent ? CHILD_NULL : 0};
}

int systemctl_run(const struct systemctl *call)
{
    scoped_arena arena = {0};
    const struct child c = child_of(&arena, call);
    return child_await(&c, &call->await);
}

pid_t systemctl_start(const struct systemctl *call)
{
    scoped_arena arena = {0};
    const struct child c = child_of(&arena, call);
    return child_start(&c);
}

bool systemctl(const char *verb, const char *option, const char *unit)
{
    return systemctl_run(&(struct systemctl){
               .words = SYSTEMCTL_WORDS("--quiet", verb, option),
               .unit = unit}) == 0;
}

bool systemctl_silently(const char *verb, const char *unit)
{
    return systemctl_run(
               &(struct systemctl){.words = SYSTEMCTL_WORDS("--quiet", verb),
                                   .unit = unit,
                                   .is_silent = true}) == 0;
}

static bool capture(const char *const *words, struct buf *to)
{
    return systemctl_run(&(struct systemctl){
               .words = words,
               .is_silent = true,
               .await = {.silence_ns = CHILD_SILENCE_NS, .output = to}}) == 0;
}

bool systemctl_system_is_changing(void)
{
    scoped_buf state = {0};
    /* It prints the state even if it fails. */
    (void)capture(SYSTEMCTL_WORDS("is-system-running"), &state);
    return fnmatch("@(initializing|starting|stopping)\n", buf_text(&state),
                   FNM_EXTMATCH) == 0;
}

bool systemctl_list_services(struct buf *to)
{
    scoped_buf output = {0};
    if (!capture(SYSTEMCTL_WORDS("list-unit-files", "--full", "--no-legend",
                                 "--type=service"),
                 &output)) {
        return false;
    }
    for (const char *line = buf_text(&output); *line != '\0';) {
        buf_printf(to, "%.*s", (int)strcspn(line, " \n"), line);
        buf_append_byte(to, 0);
        line += strcspn(line, "\n");
        line += strspn(line, "\n");
    }
    return true;
}

/* --- properties --- */

enum format {
    AS_TEXT, /* the first value */
    AS_NUMBER,
    AS_FLAG,      /* whether a value matches the pattern */
    AS_CHOICE,    /* the number of the pattern that matches, from 1 */
    AS_COMMAND,   /* whether one of the commands does something */
    AS_LIST,      /* quoted words */
    AS_VARIABLES, /* quoted assignments */
    AS_FILE,      /* one line for each, such as "/a (ignore_errors=no)" */
};

#define FIELD(name) offsetof(struct unit, name)

static const struct property {
    const char *name;
    size_t offset;
    enum format format;
    const char *patterns[7]; /* for fnmatch(), in the order of the enum */
} properties[] = {
    {"Id", FIELD(id), AS_TEXT, {NULL}},
    {"StatusText", FIELD(status_text), AS_TEXT, {NULL}},
    {"Result", FIELD(result), AS_TEXT, {NULL}},
    {"ExecStart", FIELD(exec_start), AS_TEXT, {NULL}},
    {"ControlGroup", FIELD(control_group), AS_TEXT, {NULL}},
    {"Slice", FIELD(slice), AS_TEXT, {NULL}},
    {"FragmentPath", FIELD(fragment_path), AS_TEXT, {NULL}},
    {"SourcePath", FIELD(source_path), AS_TEXT, {NULL}},
    {"WorkingDirectory", FIELD(working_directory), AS_TEXT, {NULL}},
    {"LoadState",
     FIELD(load),
     AS_CHOICE,
     {"loaded", "not-found", "bad-setting", "masked"}},
    {"ActiveState",
     FIELD(active),
     AS_CHOICE,
     {"active", "@(reloading|refreshing)", "inactive", "failed", "activating",
      "deactivating"}},
    {"SubState",
     FIELD(sub),
     AS_CHOICE,
     {"running", "exited", "*auto-restart*", "stop", "stop-post", "elapsed"}},
    {"Type", FIELD(type), AS_CHOICE, {"oneshot", "forking", "dbus", "notify*"}},
    {"Job", FIELD(has_job), AS_FLAG, {"?*"}},
    {"Result", FIELD(has_succeeded), AS_FLAG, {"success"}},
    {"ReloadResult", FIELD(reload_has_failed), AS_FLAG, {"!(success|)"}},
    {"UnitFileState", FIELD(is_enabled), AS_FLAG, {"enabled"}},
    {"UnitFileState", FIELD(is_static), AS_FLAG, {"static"}},
    {"UnitFileState", FIELD(is_disabled), AS_FLAG, {"disabled", "masked*"}},
    {"RemainAfterExit", FIELD(remains_after_exit), AS_FLAG, {"yes"}},
    {"Restart", FIELD(restarts_always), AS_FLAG, {"always"}},
    {"Accept", FIELD(accepts), AS_FLAG, {"yes"}},
    {"DefaultDependencies", FIELD(starts_early), AS_FLAG, {"no"}},
    {"RandomizedDelayUSec", FIELD(has_random_delay), AS_FLAG, {"!(0)"}},
    {"Persistent", FIELD(is_persistent), AS_FLAG, {"yes"}},
    {"TimersMonotonic", FIELD(has_interval), AS_FLAG, {"{ On@(Active|Unit)*"}},
    {"CanReload", FIELD(cannot_reload), AS_FLAG, {"no"}},
    {"CanStop", FIELD(can_stop), AS_FLAG, {"yes"}},
    {"RefuseManualStop", FIELD(refuses_manual_stop), AS_FLAG, {"yes"}},
    {"TimeoutStopUSec", FIELD(stop_has_no_timeout), AS_FLAG, {"infinity"}},
    {"ExecReload", FIELD(has_reload_command), AS_COMMAND, {NULL}},
    {"ExecStop", FIELD(has_stop_command), AS_FLAG, {"?*"}},
    {"NRestarts", FIELD(restarts), AS_NUMBER, {NULL}},
    {"MainPID", FIELD(main_pid), AS_NUMBER, {NULL}},
    {"ControlPID", FIELD(control_pid), AS_NUMBER, {NULL}},
    {"ExecMainCode", FIELD(main_code), AS_NUMBER, {NULL}},
    {"ExecMainStatus", FIELD(main_status), AS_NUMBER, {NULL}},
    {"InactiveExitTimestampMonotonic",
     FIELD(inactive_exit_us),
     AS_NUMBER,
     {NULL}},
    {"ActiveEnterTimestampMonotonic",
     FIELD(active_enter_us),
     AS_NUMBER,
     {NULL}},
    {"ActiveExitTimestampMonotonic", FIELD(active_exit_us), AS_NUMBER, {NULL}},
    {"ExecMainExitTimestampMonotonic", FIELD(main_exit_us), AS_NUMBER, {NULL}},
    {"StateChangeTimestampMonotonic",
     FIELD(state_change_us),
     AS_NUMBER,
     {NULL}},
    {"Names", FIELD(names), AS_LIST, {NULL}},
    {"Triggers", FIELD(triggers), AS_LIST, {NULL}},
    {"TriggeredBy", FIELD(triggered_by), AS_LIST, {NULL}},
    {"ConsistsOf", FIELD(consists_of), AS_LIST, {NULL}},
    {"RequiredBy", FIELD(required_by), AS_LIST, {NULL}},
    {"BoundBy", FIELD(bound_by), AS_LIST, {NULL}},
    {"PartOf", FIELD(part_of), AS_LIST, {NULL}},
    {"Before", FIELD(before), AS_LIST, {NULL}},
    {"DropInPaths", FIELD(drop_in_paths), AS_LIST, {NULL}},
    {"EnvironmentFiles", FIELD(environment_files), AS_FILE, {NULL}},
    {"Environment", FIELD(environment), AS_VARIABLES, {NULL}},
};

/* Decodes what follows a backslash, and returns its length. */
static size_t take_escape(const char *text, struct buf *to)
{
    static const char letters[] = "abfnrtv", codes[] = "\a\b\f\n\r\t\v";
    const char *letter = strchr(letters, text[0]);
    uint64_t number;
    if (strspn(text, "01234567") >= 3 &&
        text_number((struct bytes){(const uint8_t *)text, 3}, 8, UINT8_MAX,
                    &number)) {
        buf_append_byte(to, (uint8_t)number);
        return 3;
    }
    buf_append_byte(to, letter != NULL ? codes[letter - letters] : text[0]);
    return 1;
}

/* Appends each word with a NUL. systemctl puts a word with special characters
 * in double quotes, with the escapes of C. */
static void put_words(const char *text, struct buf *to)
{
    while (*(text += strspn(text, " ")) != '\0') {
        const int end = *text == '"' ? *text++ : ' ';
        while (*text != '\0' && *text != end) {
            if (end == '"' && *text == '\\' && text[1] != '\0') {
                text += 1 + take_escape(text + 1, to);
            } else {
                buf_append_byte(to, (uint8_t)*text++);
            }
        }
        text += *text != '\0';
        buf_append_byte(to, 0);
    }
}

static void add_to_list(struct arena *arena, enum format format,
                        const char *value, struct buf *list)
{
    scoped_buf all = {0}, words = {0};
    const char *note = strrchr(value, ' ');
    buf_append(&all, buf_bytes(list));
    if (format == AS_LIST) {
        put_words(value, &all);
    } else if (format == AS_VARIABLES) {
        put_words(value, &words);
        registry_each (word, &words) {
            char *rest = arena_text(arena, bytes_of(word));
            const char *name = strsep(&rest, "=");
            fields_set(&all, name, rest != NULL ? rest : "");
        }
    } else if (note != NULL) {
        buf_printf(&all, "%.*s", (int)(note - value), value);
        buf_append_byte(&all, 0);
    }
    *list = (struct buf){.data = (uint8_t *)arena_text(arena, buf_bytes(&all)),
                         .size = all.size};
}

static unsigned find_choice(const struct property *p, const char *value)
{
    for (unsigned i = 0; p->patterns[i] != NULL; i++) {
        if (fnmatch(p->patterns[i], value, FNM_EXTMATCH) == 0) {
            return i + 1;
        }
    }
    return 0;
}

static bool runs_nothing(const char *command)
{
    return strstr(command, "/true ; argv") != NULL ||
           strstr(command, "path=true ") != NULL;
}

static void set_field(struct arena *arena, const struct property *p,
                      const char *value, struct unit *unit)
{
    void *field = (char *)unit + p->offset;
    uint64_t number;
    switch (p->format) {
    case AS_TEXT:
        if (**(const char **)field == '\0') {
            *(const char **)field = value;
        }
        break;
    case AS_NUMBER:
        if (text_number(bytes_of(value), 10, INT64_MAX, &number)) {
            *(int64_t *)field = (int64_t)number;
        }
        break;
    case AS_FLAG:
        *(bool *)field |= find_choice(p, value) != 0;
        break;
    case AS_CHOICE:
        *(unsigned *)field = find_choice(p, value);
        break;
    case AS_COMMAND:
        *(bool *)field |= value[0] == '{' && !runs_nothing(value);
        break;
    case AS_LIST:
    case AS_VARIABLES:
    case AS_FILE:
        add_to_list(arena, p->format, value, field);
        break;
    }
}

struct unit unit_unknown(void)
{
    struct unit unit = {0};
    for (size_t i = 0; i < count_of(properties); i++) {
        if (properties[i].format == AS_TEXT) {
            *(const char **)(void *)((char *)&unit + properties[i].offset) = "";
        }
    }
    return unit;
}

/* systemctl does not escape the newlines in a command's arguments. */
static char *take_line(char **rest)
{
    char *start = *rest;
    if (strncmp(start, "Exec", 4) == 0 &&
        strncmp(start + strcspn(start, "=\n"), "={", 2) == 0) {
        char *end_of_arguments = strstr(start, " ; ignore_errors=");
        *rest = end_of_arguments != NULL ? end_of_arguments : start;
    }
    (void)strsep(rest, "\n");
    return start;
}

/* An empty line separates the units. */
struct units units_parse(struct arena *arena, struct bytes output)
{
    struct units found = {0};
    size_t capacity = 0;
    struct unit *unit = NULL;
    for (char *rest = arena_text(arena, output); rest != NULL;) {
        char *value = take_line(&rest);
        if (value[0] == '\0') {
            unit = NULL;
            continue;
        }
        if (unit == NULL) {
            found.all = arena_grow(arena, found.all, found.count, &capacity,
                                   sizeof *found.all);
            unit = &found.all[found.count++];
            *unit = unit_unknown();
        }
        const char *name = strsep(&value, "=");
        for (size_t i = 0; value != NULL && i < count_of(properties); i++) {
            if (strcmp(properties[i].name, name) == 0) {
                set_field(arena, &properties[i], value, unit);
            }
        }
    }
    return found;
}

static bool show(struct arena *arena, struct systemctl call, struct units *ret)
{
    scoped_buf option = {0}, output = {0};
    for (size_t i = 0; i < count_of(properties); i++) {
        buf_printf(&option, "%s%s", i == 0 ? "--property=" : ",",
                   properties[i].name);
    }
    call.words = SYSTEMCTL_WORDS("show", "--all", buf_text(&option));
    call.is_silent = true;
    call.await.output = &output;
    const bool is_read = systemctl_run(&call) == 0;
    *ret = is_read ? units_parse(arena, buf_bytes(&output)) : (struct units){0};
    return is_read;
}

bool units_read(struct arena *arena, const struct buf *names, struct units *ret)
{
    const struct systemctl call = {.units = names,
                                   .await.silence_ns = CHILD_SILENCE_NS};
    *ret = (struct units){0};
    return names->size == 0 || show(arena, call, ret);
}

static const struct unit *show_one(struct arena *arena, const char *name,
                                   struct child_await await)
{
    const struct systemctl call = {.unit = name, .await = await};
    struct units found;
    return show(arena, call, &found) && found.count == 1 ? found.all : NULL;
}

const struct unit *unit_read_one(struct arena *arena, const char *name)
{
    return show_one(arena, name,
                    (struct child_await){.silence_ns = CHILD_SILENCE_NS});
}

const struct unit *unit_read_until(struct arena *arena, const char *name,
                                   int64_t deadline_ns)
{
    return show_one(arena, name,
                    (struct child_await){.deadline_ns = deadline_ns});
}

const struct unit *units_find(const struct units *units, const char *id)
{
    for (size_t i = 0; i < units->count; i++) {
        if (strcmp(units->all[i].id, id) == 0) {
            return &units->all[i];
        }
    }
    return NULL;
}

bool unit_list_has(const struct buf *list, const char *name)
{
    registry_each (listed, list) {
        if (strcmp(listed, name) == 0) {
            return true;
        }
    }
    return false;
}

void unit_list_add(struct buf *list, const char *name)
{
    if (!unit_list_has(list, name)) {
        buf_puts(list, name);
        buf_append_byte(list, 0);
    }
}

void unit_put_dependency(struct buf *to, const char *name)
{
    for (; *name != '\0'; name++) {
        buf_printf(to, "%s%c", *name == '\\' ? "\\" : "", *name);
    }
}

int64_t units_clock_us(void)
{
    return clock_ns(CLOCK_MONOTONIC) / US_NS;
}

bool unit_parse_name(const char *word, struct buf *ret)
{
    buf_puts(ret, word);
    if (fnmatch("?*.service", word, 0) == 0) {
        ret->size -= strlen(".service");
    }
    return ret->size <= NAME_SIZE_MAX &&
           fnmatch("[[:alnum:]]*([[:alnum:]:_.@\\\\-])", buf_text(ret),
                   FNM_EXTMATCH) == 0 &&
           ret->data[ret->size - 1] != '@';
}

bool unit_is_group(const struct unit *unit)
{
    return runs_nothing(unit->exec_start) && unit->consists_of.size > 0;
}
