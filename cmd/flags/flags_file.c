/* Flags from a YAML file, as etcd's --config-file has them. */

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

#include "cmd/flags/flags_internal.h"

#define KEY_SIZE_MAX   96
#define VALUE_SIZE_MAX ((size_t)64 << 10)
#define DEPTH_MAX      4

struct file {
    struct flags *flags;
    const char *path;
    yaml_document_t document;
};

/* Keys that hold others: what they stand for in front of those names. */
static const struct {
    const char *key, *prefix;
} groups[] = {
    {"client-transport-security", ""},  {"peer-transport-security", "peer-"},
    {"socket-options", "socket-"},      {"discovery-config", "discovery-"},
    {"discovery-client", "discovery-"}, {"discovery-secure", "discovery-"},
    {"discovery-auth", "discovery-"},
};

/* Names that the command line has differently. */
static const struct {
    const char *key, *flag;
} others[] = {
    {"allowed-cn", "client-cert-allowed-cn"},
    {"allowed-hostname", "client-cert-allowed-hostname"},
    {"peer-allowed-cn", "peer-cert-allowed-cn"},
    {"peer-allowed-hostname", "peer-cert-allowed-hostname"},
    {"discovery-username", "discovery-user"},
    {"experimental-snapshot-catch-up-entries", "snapshot-catchup-entries"},
};

static const char *flag_of(const char *key)
{
    for (size_t i = 0; i < count_of(others); i++) {
        if (strcmp(key, others[i].key) == 0) {
            return others[i].flag;
        }
    }
    return key;
}

static const char *group_of(const char *key)
{
    for (size_t i = 0; i < count_of(groups); i++) {
        if (strcmp(key, groups[i].key) == 0) {
            return groups[i].prefix;
        }
    }
    return NULL;
}

static enum status wrong(const struct file *f, const yaml_node_t *node,
                         const char *key, const char *why, struct fault *reterr)
{
    return fault_set(reterr, ST_INVALID, "%s, line %zu: '%s' %s", f->path,
                     node->start_mark.line + 1, key, why);
}

static const char *text_of(const yaml_node_t *node)
{
    return (const char *)node->data.scalar.value;
}

/* "key:" with nothing behind it, or ~, leaves the default. */
static bool is_nothing(const yaml_node_t *node)
{
    static const char *const nulls[] = {"", "~", "null", "Null", "NULL"};
    for (size_t i = 0; i < count_of(nulls); i++) {
        if (node->type == YAML_SCALAR_NODE &&
            node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
            strcmp(text_of(node), nulls[i]) == 0) {
            return true;
        }
    }
    return false;
}

/* YAML 1.1 has more words for it than flags have. */
static const char *bool_of(const char *text)
{
    static const char *const words[][2] = {{"yes", "true"},  {"on", "true"},
                                           {"y", "true"},    {"no", "false"},
                                           {"off", "false"}, {"n", "false"}};
    for (size_t i = 0; i < count_of(words); i++) {
        if (strcasecmp(text, words[i][0]) == 0) {
            return words[i][1];
        }
    }
    return text;
}

/* A scalar, or a list of them with commas between; NULL: something else. */
static char *value_of(struct file *f, const yaml_node_t *node)
{
    if (node->type == YAML_SCALAR_NODE) {
        return strndup(text_of(node), VALUE_SIZE_MAX);
    }
    if (node->type != YAML_SEQUENCE_NODE) {
        return NULL;
    }
    char *text = xcalloc(1, VALUE_SIZE_MAX);
    size_t used = 0;
    for (const yaml_node_item_t *i = node->data.sequence.items.start;
         i < node->data.sequence.items.top; i++) {
        const yaml_node_t *item = yaml_document_get_node(&f->document, *i);
        if (item->type != YAML_SCALAR_NODE) {
            free(text);
            return NULL;
        }
        used += (size_t)snprintf(text + used, VALUE_SIZE_MAX - used, "%s%s",
                                 used > 0 ? "," : "", text_of(item));
        if (used >= VALUE_SIZE_MAX) {
            break; /* cut: no flag takes that much */
        }
    }
    return text;
}

/* A time is a number of nanoseconds in etcd's files; "5s" is taken, too. */
static const char *time_of(struct flags *f, const char *text)
{
    if (text[0] == '\0' || text[strspn(text, "-0123456789")] != '\0') {
        return text;
    }
    char *with_unit = xmalloc(strlen(text) + sizeof "ns");
    (void)stpcpy(stpcpy(with_unit, text), "ns");
    return flags_keep(f, with_unit);
}

/* Each item is one value. */
static enum status set_items(struct file *f, size_t row,
                             const yaml_node_t *node, const char *origin,
                             struct fault *reterr)
{
    enum status st = ST_OK;
    for (const yaml_node_item_t *i = node->data.sequence.items.start;
         st == ST_OK && i < node->data.sequence.items.top; i++) {
        const yaml_node_t *item = yaml_document_get_node(&f->document, *i);
        const char *text = item->type == YAML_SCALAR_NODE ? text_of(item) : "";
        st = flags_set(f->flags, row, FLAG_FROM_FILE, origin,
                       flags_keep(f->flags, strdup(text)), reterr);
    }
    return st;
}

static enum status set(struct file *f, const yaml_node_t *node, const char *key,
                       struct fault *reterr)
{
    const char *name = flag_of(key);
    const size_t row = flags_row(f->flags, name, strlen(name));
    char origin[KEY_SIZE_MAX + 256];
    (void)snprintf(origin, sizeof origin, "%s, line %zu: %s", f->path,
                   node->start_mark.line + 1, key);
    if (row == f->flags->count) {
        flags_note(f->flags, "%s: no flag has this name; it is ignored",
                   origin);
        return ST_OK;
    }
    const enum flag_kind kind = f->flags->table[row].kind;
    if (kind == FLAG_LIST && node->type == YAML_SEQUENCE_NODE) {
        return set_items(f, row, node, origin, reterr);
    }
    char *value = value_of(f, node);
    if (value == NULL) {
        return wrong(f, node, key, "must be a value, or a list of them",
                     reterr);
    }
    const char *text = flags_keep(f->flags, value);
    if (kind == FLAG_BOOL || kind == FLAG_GATE) {
        text = bool_of(text);
    } else if (kind == FLAG_DURATION) {
        text = time_of(f->flags, text);
    }
    return flags_set(f->flags, row, FLAG_FROM_FILE, origin, text, reterr);
}

static enum status read_map(struct file *f, const yaml_node_t *map,
                            const char *prefix, size_t depth,
                            struct fault *reterr)
{
    enum status st = ST_OK;
    for (const yaml_node_pair_t *p = map->data.mapping.pairs.start;
         st == ST_OK && p < map->data.mapping.pairs.top; p++) {
        const yaml_node_t *name = yaml_document_get_node(&f->document, p->key);
        const yaml_node_t *node =
            yaml_document_get_node(&f->document, p->value);
        char key[KEY_SIZE_MAX];
        if (name->type != YAML_SCALAR_NODE) {
            return wrong(f, name, "a key", "must be a word", reterr);
        }
        (void)snprintf(key, sizeof key, "%s%s", prefix, text_of(name));
        const char *group = group_of(key);
        if (is_nothing(node)) {
            continue;
        }
        if (group == NULL) {
            st = set(f, node, key, reterr);
        } else if (node->type == YAML_MAPPING_NODE && depth < DEPTH_MAX) {
            st = read_map(f, node, group, depth + 1, reterr);
        } else {
            st = wrong(f, node, key, "must hold keys of its own", reterr);
        }
    }
    return st;
}

static enum status load(struct file *f, FILE *in, struct fault *reterr)
{
    yaml_parser_t parser;
    must(yaml_parser_initialize(&parser) == 1);
    yaml_parser_set_input_file(&parser, in);
    enum status st = ST_OK;
    if (yaml_parser_load(&parser, &f->document) != 1) {
        st = fault_set(reterr, ST_INVALID, "%s, line %zu: %s", f->path,
                       parser.problem_mark.line + 1,
                       parser.problem != NULL ? parser.problem
                                              : "cannot be read");
    }
    yaml_parser_delete(&parser);
    return st;
}

/* In etcd a file rules alone. */
static void forget_others(struct flags *f)
{
    for (size_t i = 0; i < f->count; i++) {
        struct flag_setting *s = &f->settings[i];
        if (s->source != FLAG_FROM_DEFAULT &&
            strcmp(f->table[i].group, FLAG_GROUP_OWN) != 0 &&
            strcmp(f->table[i].name, "config-file") != 0) {
            flags_note(f, "%s: ignored, since '%s' is read", s->origin,
                       f->file);
            *s = (struct flag_setting){.value = f->table[i].normal};
        }
    }
}

enum status flags_read_file(struct flags *flags, const char *path,
                            struct fault *reterr)
{
    struct file f = {.flags = flags, .path = path};
    FILE *in = fopen(path, "re");
    if (in == NULL) {
        return fault_sys(reterr, errno, "cannot read '%s'", path);
    }
    enum status st = load(&f, in, reterr);
    (void)fclose(in);
    if (st != ST_OK) {
        return st;
    }
    flags->file = path;
    forget_others(flags);
    const yaml_node_t *root = yaml_document_get_root_node(&f.document);
    if (root != NULL && root->type == YAML_MAPPING_NODE) {
        st = read_map(&f, root, "", 0, reterr);
    } else if (root != NULL && !is_nothing(root)) {
        st = wrong(&f, root, path, "holds no keys", reterr);
    }
    yaml_document_delete(&f.document);
    return st;
}
