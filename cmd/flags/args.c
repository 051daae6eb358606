#include "cmd/flags/args.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/flags/flag_value.h"

const struct ctl_flag ctl_global_flags[] = {
    {"endpoints", 0, CTL_TEXT, "127.0.0.1:2379",
     "addresses of members, separated by commas"},
    {"write-out", 'w', CTL_TEXT, "simple",
     "form of the output: fields, json, protobuf, simple, table"},
    {"hex", 0, CTL_BOOL, "false", "print keys and values in hex"},
    {"user", 0, CTL_USER, "", "NAME[:PASSWORD]; asks for a missing password"},
    {"password", 0, CTL_SECRET, "", "of --user"},
    {"cacert", 0, CTL_TEXT, "",
     "who may have signed the servers' certificates"},
    {"cert", 0, CTL_TEXT, "", "this client's certificate"},
    {"key", 0, CTL_TEXT, "", "and its key"},
    {"insecure-skip-tls-verify", 0, CTL_BOOL, "false",
     "take any certificate; for tests"},
    {"insecure-transport", 0, CTL_BOOL, "true",
     "no TLS for addresses without https://; false: TLS but for http://"},
    {"dial-timeout", 0, CTL_TIME, "2s", "to reach a member"},
    {"command-timeout", 0, CTL_TIME, "5s", "for the answer"},
    {"keepalive-time", 0, CTL_TIME, "2s",
     "silence before a ping; 10s at least"},
    {"keepalive-timeout", 0, CTL_TIME, "6s", "for its answer"},
    {"max-request-bytes", 0, CTL_COUNT, "0", "largest request; 0: any"},
    {"max-recv-bytes", 0, CTL_COUNT, "0", "largest answer; 0: any"},
    {"auth-jwt-token", 0, CTL_SECRET, "", "a token, in the place of --user"},
    {"discovery-srv", 'd', CTL_TEXT, "", "not supported: give --endpoints"},
    {"discovery-srv-name", 0, CTL_TEXT, "", "not supported either"},
    {"insecure-discovery", 0, CTL_BOOL, "true", "of --discovery-srv"},
    {"debug", 0, CTL_BOOL, "false", "say what is asked of whom"},
    {0},
};
#define GLOBAL_COUNT (count_of(ctl_global_flags) - 1)

size_t ctl_flags_count(const struct ctl_flag *flags)
{
    size_t count = 0;
    while (flags != NULL && flags[count].name != NULL) {
        count++;
    }
    return count;
}

static const struct ctl_flag *flag_at(const struct args *a, size_t i)
{
    return i < a->own_count ? &a->command->flags[i]
                            : &ctl_global_flags[i - a->own_count];
}

static size_t flags_count(const struct args *a)
{
    return a->own_count + GLOBAL_COUNT;
}

/* Of size bytes of name, or of a letter. */
static size_t find(const struct args *a, const char *name, size_t size,
                   char letter)
{
    size_t i = 0;
    for (; i < flags_count(a); i++) {
        const struct ctl_flag *f = flag_at(a, i);
        if (letter != 0
                ? f->letter == letter
                : strncmp(f->name, name, size) == 0 && f->name[size] == '\0') {
            break;
        }
    }
    return i;
}

/* --- values --- */

static const char *check(const struct ctl_flag *f, const char *value)
{
    bool yes;
    int64_t number;
    switch (f->kind) {
    case CTL_TEXT:
    case CTL_SECRET:
    case CTL_USER:
    case CTL_LIST:
        return NULL;
    case CTL_BOOL:
        return flag_value_bool(value, &yes) ? NULL : "neither true nor false";
    case CTL_INT:
        return flag_value_int(value, &number) ? NULL : "not a whole number";
    case CTL_COUNT:
        return flag_value_int(value, &number) && number >= 0
                   ? NULL
                   : "not a whole number from 0 on";
    case CTL_TIME:
        return flag_value_duration(value, &number)
                   ? NULL
                   : "not a length of time (write 500ms, 10s, 1h30m)";
    }
    unreachable("kind of flag");
}

static enum status set(struct args *a, size_t at, const char *value,
                       struct fault *reterr)
{
    const struct ctl_flag *f = flag_at(a, at);
    const char *why = check(f, value);
    if (why != NULL) {
        return fault_set(reterr, ST_INVALID,
                         "invalid argument \"%s\" for \"--%s\" flag: %s", value,
                         f->name, why);
    }
    /* --endpoints a --endpoints b */
    const bool joins = strcmp(f->name, "endpoints") == 0;
    if (joins && a->values[at] != NULL) {
        const size_t size = strlen(a->values[at]) + strlen(value) + 2;
        char *all = xmalloc(size); /* until the process ends */
        (void)snprintf(all, size, "%s,%s", a->values[at], value);
        value = all;
    }
    if (f->kind == CTL_LIST) {
        a->items[a->items_count++] =
            (struct args_item){.flag = at, .value = value};
    }
    a->values[at] = value;
    return ST_OK;
}

static enum status read_environment(struct args *a, struct fault *reterr)
{
    const size_t own = a->own_count;
    for (size_t i = 0; i < GLOBAL_COUNT; i++) {
        char variable[64] = "ETCDCTL_";
        size_t size = strlen(variable);
        for (const char *c = ctl_global_flags[i].name; *c != '\0'; c++) {
            variable[size++] =
                (char)(*c == '-' ? '_' : toupper((unsigned char)*c));
        }
        variable[size] = '\0';
        const char *value = getenv(variable);
        if (a->values[own + i] == NULL && value != NULL && value[0] != '\0') {
            const enum status st = set(a, own + i, value, reterr);
            if (st != ST_OK) {
                return st;
            }
        }
    }
    return ST_OK;
}

/* --- the line --- */

struct line {
    int argc;
    char *const *argv;
    int next;
};

char *args_hide(const char *argument)
{
    char *own = strdup(argument);
    memset((char *)(uintptr_t)argument, '*', strlen(argument));
    return own;
}

/* What the command gets in the place of what is secret in the line. */
static const char *hidden(enum ctl_kind kind, const char *value)
{
    const char *colon = strchr(value, ':');
    if (kind == CTL_SECRET) {
        return args_hide(value); /* until the process ends */
    }
    if (kind == CTL_USER && colon != NULL) {
        char *own = strdup(value);
        free(args_hide(colon + 1));
        return own;
    }
    return value;
}

static enum status value_for(struct args *a, size_t at, const char *value,
                             struct line *l, const char *word,
                             struct fault *reterr)
{
    if (value == NULL && flag_at(a, at)->kind == CTL_BOOL) {
        value = "true";
    } else if (value == NULL && l->next == l->argc) {
        return fault_set(reterr, ST_INVALID, "flag needs an argument: %s",
                         word);
    } else if (value == NULL) {
        value = l->argv[l->next++];
    }
    return set(a, at, hidden(flag_at(a, at)->kind, value), reterr);
}

static enum status read_long(struct args *a, const char *word, struct line *l,
                             struct fault *reterr)
{
    const size_t size = strcspn(word + 2, "=");
    const size_t at = find(a, word + 2, size, 0);
    if (strcmp(word, "--help") == 0) {
        a->help = true;
        return ST_OK;
    }
    if (at == flags_count(a)) {
        return fault_set(reterr, ST_INVALID, "unknown flag: %.*s",
                         (int)size + 2, word);
    }
    return value_for(a, at, word[2 + size] == '=' ? word + 3 + size : NULL, l,
                     word, reterr);
}

/* -w json, -wjson, -w=json; -il */
static enum status read_short(struct args *a, const char *word, struct line *l,
                              struct fault *reterr)
{
    enum status st = ST_OK;
    for (const char *c = word + 1; st == ST_OK && *c != '\0'; c++) {
        const size_t at = find(a, NULL, 0, *c);
        if (*c == 'h') {
            a->help = true;
            continue;
        }
        if (at == flags_count(a)) {
            return fault_set(reterr, ST_INVALID,
                             "unknown shorthand flag: '%c' in %s", *c, word);
        }
        if (flag_at(a, at)->kind == CTL_BOOL) {
            st = set(a, at, "true", reterr);
            continue;
        }
        const char *value = c[1] == '=' ? c + 2 : c + 1;
        return value_for(a, at, *value != '\0' ? value : NULL, l, word, reterr);
    }
    return st;
}

enum status args_read(struct args *a, const struct ctl_command *command,
                      int argc, char *const *argv, struct fault *reterr)
{
    struct line l = {.argc = argc, .argv = argv};
    *a = (struct args){.command = command,
                       .own_count = ctl_flags_count(command->flags)};
    a->values = (const char **)xcalloc(flags_count(a), sizeof a->values[0]);
    a->storage = (const char **)xcalloc((size_t)argc + 1, sizeof a->storage[0]);
    a->items = xcalloc((size_t)argc + 1, sizeof a->items[0]);
    a->words = a->storage;
    a->words_before_dashes = SIZE_MAX;
    enum status st = ST_OK;
    while (st == ST_OK && l.next < argc) {
        const char *word = argv[l.next++];
        const bool is_flag = a->words_before_dashes == SIZE_MAX &&
                             word[0] == '-' && word[1] != '\0';
        if (!is_flag) {
            a->storage[a->words_count++] = word;
        } else if (strcmp(word, "--") == 0) {
            a->words_before_dashes = a->words_count;
        } else {
            st = word[1] == '-' ? read_long(a, word, &l, reterr)
                                : read_short(a, word, &l, reterr);
        }
    }
    if (a->words_before_dashes == SIZE_MAX) {
        a->words_before_dashes = a->words_count;
    }
    return st == ST_OK ? read_environment(a, reterr) : st;
}

void args_fini(struct args *a)
{
    free((void *)a->values);
    free((void *)a->storage);
    free(a->items);
}

/* --- what was given --- */

static size_t place_of(const struct args *a, const char *name)
{
    const size_t at = find(a, name, strlen(name), 0);
    must(at < flags_count(a));
    return at;
}

const char *args_text(const struct args *a, const char *name)
{
    const size_t at = place_of(a, name);
    return a->values[at] != NULL ? a->values[at] : flag_at(a, at)->normal;
}

bool args_given(const struct args *a, const char *name)
{
    return a->values[place_of(a, name)] != NULL;
}

const char *args_item(const struct args *a, const char *name, size_t i)
{
    const size_t at = place_of(a, name);
    for (size_t j = 0; j < a->items_count; j++) {
        if (a->items[j].flag == at && i-- == 0) {
            return a->items[j].value;
        }
    }
    return NULL;
}

bool args_bool(const struct args *a, const char *name)
{
    bool value;
    must(flag_value_bool(args_text(a, name), &value));
    return value;
}

int64_t args_int(const struct args *a, const char *name)
{
    int64_t value;
    must(flag_value_int(args_text(a, name), &value));
    return value;
}

int64_t args_ms(const struct args *a, const char *name)
{
    int64_t ns;
    must(flag_value_duration(args_text(a, name), &ns));
    return ns / 1000000;
}

bool args_takes_next(const struct ctl_flag *flags, const char *word)
{
    if (word[0] != '-' || strchr(word, '=') != NULL) {
        return false;
    }
    for (size_t i = 0; i < ctl_flags_count(flags); i++) {
        const bool same = word[1] == '-'
                              ? strcmp(flags[i].name, word + 2) == 0
                              : flags[i].letter != 0 &&
                                    flags[i].letter == word[1] && word[2] == 0;
        if (same) {
            return flags[i].kind != CTL_BOOL;
        }
    }
    return false;
}

bool args_is_global(const char *word)
{
    const char *name = word + strspn(word, "-");
    const size_t size = strcspn(name, "=");
    for (size_t i = 0; i < GLOBAL_COUNT; i++) {
        const struct ctl_flag *f = &ctl_global_flags[i];
        if ((strncmp(f->name, name, size) == 0 && f->name[size] == '\0') ||
            (f->letter != 0 && f->letter == word[1] && word[2] == '\0')) {
            return true;
        }
    }
    return false;
}
