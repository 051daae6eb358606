#include "cmd/enable/instance.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "cmd/enable/commands.h"
#include "cmd/local/service_search.h"
#include "lib/base/comma_list.h"
#include "lib/base/text.h"
#include "lib/pki/env_file.h"
#include "lib/pki/records.h"

#define CONNECTION_FLAGS                                                       \
    "endpoints,cacert,cert,key,user,password,auth-jwt-token,dial-timeout,"     \
    "command-timeout,insecure-transport,insecure-skip-tls-verify"
#define PATH_FLAGS "to,cacert,cert,key"

/* The defaults are those of the units. */
const struct ctl_flag ctl_enable_flags[] = {
    {"health", 0, CTL_TEXT, "",
     "<COMMAND> Hand an election over, or remove a registration's key, if this "
     "shell command fails"},
    {"fall", 0, CTL_COUNT, "0",
     "Do so after this many failed checks in a row; default 3 for an election, "
     "and 1 for a registration"},
    {"ttl", 0, FLAG_SECONDS, "0",
     "Do so this long after the machine has died; default 15s for an election, "
     "and 10s for a registration"},
    {"grace", 0, FLAG_SECONDS, "60",
     "Give an elected service this long to pass its first check"},
    {"kind", 0, CTL_TEXT, "",
     "<KIND> Treat an elected service that has a timer as a 'daemon' or 'job'"},
    {"lock", 0, CTL_TEXT, "",
     "<NAME> Use this lock for an election; default /leaders/NAME"},
    {"rise", 0, CTL_COUNT, "1",
     "Create a registration's key after this many passed checks in a row"},
    {"drain", 0, CTL_TIME, "2s",
     "Remove a registration's key this long before its service stops"},
    {"to", 0, CTL_TEXT, "", "<FILE> Render this local file"},
    {"each", 0, CTL_TEXT, "",
     "<LINE> Render this line for each key, with {name}, {value} and {key} "
     "replaced"},
    {"command", 0, CTL_TEXT, "",
     "<COMMAND> Render the output of this shell command, which reads the keys "
     "as JSON"},
    {"check", 0, CTL_TEXT, "",
     "<COMMAND> Keep the rendered file unless this shell command accepts the "
     "new one"},
    {"reload", 0, CTL_TEXT, "",
     "<COMMAND> Run this shell command after each change of the rendered file"},
    {"min", 0, CTL_COUNT, "1", "Keep the rendered file if fewer keys are left"},
    {"interval", 0, CTL_TIME, "0s",
     "Wait this long after a reload before rendering again"},
    {"timeout", 0, CTL_TIME, "1m",
     "Restore the machine unless the unit works within this time"},
    {0}};

static const struct kind {
    const char *word, *unit;
    const char *flags;    /* each sets the variable of its name */
    const char *words[2]; /* the variables that the arguments set */
    const char *usage;
} kinds[] = {
    [KIND_ELECTION] = {"election",
                       "leader",
                       "health,fall,ttl,grace,kind,lock",
                       {NULL},
                       "SERVICE"},
    [KIND_REGISTRATION] = {"registration",
                           "register",
                           "health,fall,ttl,rise,drain",
                           {"KEY", "VALUE"},
                           "SERVICE KEY VALUE"},
    [KIND_RENDERING] = {"rendering",
                        "render",
                        "to,each,command,check,reload,min,interval",
                        {"PREFIX"},
                        "NAME PREFIX --to FILE, with either --each LINE or "
                        "--command COMMAND"}};

static bool lists(const char *list, const char *name)
{
    return comma_list_has(list, name, strlen(name));
}

const char *instance_text(struct instance *i, const char *format, ...)
{
    char text[2 * PATH_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    return arena_text(&i->arena, bytes_of(text));
}

/* An alias exists only where its unit is enabled, and is a lock of its own. A
 * name with a version differs between machines. */
static bool has_one_name(const struct unit *unit, const char *typed_unit)
{
    scoped_buf text = {0};
    return strpbrk(unit->id, "@0123456789") == NULL &&
           file_read("", unit->fragment_path, &text, NULL) == ST_OK &&
           strstr(buf_text(&text), typed_unit) == NULL;
}

/* A package with one service stands for that service, if every machine then
 * takes the same lock. */
static const char *find_service(struct instance *i, const char *name)
{
    const char *own = instance_text(i, "%s.service", name);
    const struct unit *unit = unit_read_one(&i->arena, own);
    struct units found;
    if (unit == NULL || unit->load != LOAD_NOT_FOUND ||
        file_exists(i->dir, instance_text(i, "%s.env", name)) ||
        search_units(&i->arena, name, &found, NULL) != ST_OK ||
        found.count != 1 || !has_one_name(found.all, own)) {
        return name;
    }
    const char *id = found.all->id;
    return instance_text(i, "%.*s", (int)(strlen(id) - strlen(".service")), id);
}

void instance_open(struct instance *i, const struct args *a)
{
    scoped_buf name = {0};
    size_t k = a->words_count >= 2 ? 0 : count_of(kinds);
    while (k < count_of(kinds) && strcmp(a->words[0], kinds[k].word) != 0) {
        k++;
    }
    if (k == count_of(kinds)) {
        ctl_fail(CTL_BAD_ARGS,
                 "give 'election', 'registration' or 'rendering' and a name, "
                 "as in 'keelfs %s election redis-server'. For keelfs itself: "
                 "systemctl %s keelfs",
                 a->command->name, a->command->name);
    }
    if (!unit_parse_name(a->words[1], &name)) {
        ctl_fail(CTL_BAD_ARGS, "'%s' cannot be the name of a systemd unit",
                 a->words[1]);
    }
    *i = (struct instance){.kind = (enum instance_kind)k};
    machine_open(&i->machine);
    i->dir = instance_text(i, "%s/%s", i->machine.etc, kinds[k].unit);
    i->name = arena_text(&i->arena, buf_bytes(&name));
    if (i->kind != KIND_RENDERING && i->machine.has_systemd) {
        i->name = find_service(i, i->name);
    }
    i->title = instance_text(i, "The %s of %s", kinds[k].word, i->name);
    i->unit = instance_text(i, "keelfs-%s@%s.service", kinds[k].unit, i->name);
    i->file = instance_text(i, "%s.env", i->name);
    if (i->kind != KIND_RENDERING) {
        i->service = instance_text(i, "%s.service", i->name);
    }
}

[[noreturn]] static void fail_with_usage(const struct kind *k)
{
    ctl_fail(CTL_BAD_ARGS, "usage: keelfs enable %s %s", k->word, k->usage);
}

static void set_variable(const struct args *a, const struct ctl_flag *f,
                         const char *variable, struct buf *to)
{
    char here[PATH_MAX], path[PATH_MAX];
    const char *value = flags_setting(&a->flags, f->name)->value;
    const bool is_relative =
        lists(PATH_FLAGS, f->name) && value[0] != '/' && value[0] != '\0';
    if (f->kind == FLAG_SECONDS) {
        fields_set_number(to, variable, args_int(a, f->name));
    } else if (is_relative && getcwd(here, sizeof here) != NULL) {
        fields_set(to, variable, path_join(here, value, path));
    } else {
        fields_set(to, variable, value);
    }
}

static void read_flags(const struct kind *k, const struct args *a,
                       struct buf *to)
{
    for (const struct ctl_flag *f = ctl_enable_flags; f->name != NULL; f++) {
        scoped_buf variable = {0};
        if (!args_typed(a, f->name) || strcmp(f->name, "timeout") == 0) {
            continue;
        }
        if (!lists(k->flags, f->name)) {
            ctl_fail(CTL_BAD_ARGS, "'keelfs enable %s' has no --%s", k->word,
                     f->name);
        }
        for (const char *c = f->name; *c != '\0'; c++) {
            buf_append_byte(&variable, (uint8_t)toupper(*c));
        }
        set_variable(a, f, buf_text(&variable), to);
    }
    for (const struct ctl_flag *f = ctl_global_flags; f->name != NULL; f++) {
        const struct flag row = {.name = f->name, .group = FLAG_GROUP_CLIENT};
        char variable[64];
        (void)flag_variable(&row, variable, sizeof variable);
        /* This machine's defaults are not saved, because they can change. */
        if (lists(CONNECTION_FLAGS, f->name) &&
            (args_typed(a, f->name) || getenv(variable) != NULL)) {
            set_variable(a, f, variable, to);
        }
    }
}

static void read_command_line(const struct kind *k, const struct args *a,
                              struct buf *ret)
{
    const char *kind = args_text(a, "kind");
    for (size_t n = 0; n + 2 < a->words_count; n++) {
        if (n >= count_of(k->words) || k->words[n] == NULL) {
            fail_with_usage(k);
        }
        fields_set(ret, k->words[n], a->words[n + 2]);
    }
    if (kind[0] != '\0' && !lists("daemon,job", kind)) {
        ctl_fail(CTL_BAD_ARGS, "--kind must be 'daemon' or 'job'");
    }
    read_flags(k, a, ret);
    /* One of these two replaces the other. */
    if (fields_has(ret, "EACH", "") != fields_has(ret, "COMMAND", "")) {
        fields_set(ret, fields_has(ret, "EACH", "") ? "EACH" : "COMMAND", "");
    }
}

static bool is_complete(const struct instance *i, const struct buf *all)
{
    const struct kind *k = &kinds[i->kind];
    const bool has_words =
        k->words[0] == NULL || !fields_has(all, k->words[0], "");
    const bool has_one_source =
        fields_has(all, "EACH", "") != fields_has(all, "COMMAND", "");
    return has_words && (i->kind != KIND_RENDERING ||
                         (has_one_source && !fields_has(all, "TO", "")));
}

bool instance_change_settings(const struct instance *i, const struct args *a,
                              struct buf *text, struct buf *ret)
{
    scoped_buf given = {0}, changed = {0};
    bool differs = false;
    read_command_line(&kinds[i->kind], a, &given);
    env_file_parse(buf_text(text), ret);
    env_file_change(buf_text(text), &given, &changed);
    registry_each (field, &given) {
        scoped_buf name = {0};
        buf_printf(&name, "%.*s", (int)strcspn(field, "="), field);
        const char *value = field + name.size + 1;
        if (!fields_has(ret, buf_text(&name), value)) {
            differs = true;
            fields_set(ret, buf_text(&name), value);
            if (value[0] == '\0') { /* env_file_change() ignores it */
                settings_add(&changed, buf_text(&name), "");
            }
        }
    }
    if (!is_complete(i, ret)) {
        fail_with_usage(&kinds[i->kind]);
    }
    buf_clear(text);
    buf_append(text, buf_bytes(&changed));
    return differs;
}
