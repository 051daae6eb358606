/* Parses the logging flags. */

#include <stdlib.h>
#include <string.h>
#include <yaml.h>

#include "cmd/flags/flag_value.h"
#include "cmd/server/options/server_options.h"
#include "lib/base/must.h"

#define MEGABYTE      (INT64_C(1) << 20)
#define MEGABYTES     100 /* the default for "maxsize" */
#define MEGABYTES_MAX (1 << 20)

static enum log_level level_of(const char *name)
{
    static const struct {
        const char *name;
        enum log_level level;
    } levels[] = {{"debug", LOG_DEBUG}, {"info", LOG_INFO}, {"warn", LOG_WARN}};
    for (size_t i = 0; i < count_of(levels); i++) {
        if (strcmp(name, levels[i].name) == 0) {
            return levels[i].level;
        }
    }
    return LOG_ERROR; /* "error", and etcd's higher levels */
}

/* --- parsing --log-outputs --- */

bool server_options_is_log_file(const char *output)
{
    static const char *const names[] = {"default", "stderr", "stdout",
                                        LOG_PLACE_JOURNAL};
    for (size_t i = 0; i < count_of(names); i++) {
        if (strcmp(output, names[i]) == 0) {
            return false;
        }
    }
    return true;
}

static enum status outputs_from(const struct flags *f, struct server_options *o,
                                struct fault *reterr)
{
    const char *list = flags_text(
        f, flags_given(f, "log-output") ? "log-output" : "log-outputs");
    if (comma_list_has(list, "/dev/null", strlen("/dev/null"))) {
        list = "/dev/null"; /* as in etcd: nothing is written at all */
    }
    const char *part;
    size_t size;
    while ((part = comma_list_next(&list, &size)) != NULL) {
        if (o->log_outputs_count == LOG_OUTPUTS_MAX) {
            return fault_set(reterr, ST_INVALID,
                             "--log-outputs has more than %d outputs",
                             LOG_OUTPUTS_MAX);
        }
        char *output = server_options_own(o, strndup(part, size));
        o->log_outputs[o->log_outputs_count++] = output;
    }
    if (o->log_outputs_count == 0) {
        o->log_outputs[o->log_outputs_count++] = "default";
    }
    return ST_OK;
}

/* --- parsing the log rotation settings --- */

/* The JSON is parsed with libyaml, since JSON is a subset of YAML. */
static bool read_rotation(yaml_document_t *document, struct log_rotation *ret)
{
    const yaml_node_t *root = yaml_document_get_root_node(document);
    const struct {
        const char *name;
        int64_t *number;
        bool *yes;
    } keys[] = {
        {"maxsize", &ret->bytes_max, NULL},
        {"maxage", &ret->age_days, NULL},
        {"maxbackups", &ret->backups_max, NULL},
        {"localtime", NULL, &ret->local_time},
        {"compress", NULL, &ret->compress},
    };
    bool good = root != NULL && root->type == YAML_MAPPING_NODE;
    for (const yaml_node_pair_t *p = good ? root->data.mapping.pairs.start : 0;
         good && p < root->data.mapping.pairs.top; p++) {
        const yaml_node_t *key = yaml_document_get_node(document, p->key);
        const yaml_node_t *node = yaml_document_get_node(document, p->value);
        good = key->type == YAML_SCALAR_NODE && node->type == YAML_SCALAR_NODE;
        for (size_t i = 0; good && i < count_of(keys); i++) {
            const char *text = (const char *)node->data.scalar.value;
            if (strcasecmp((const char *)key->data.scalar.value,
                           keys[i].name) != 0) {
                continue;
            }
            good = keys[i].yes != NULL ? text_bool(text, keys[i].yes)
                                       : flag_value_int(text, keys[i].number) &&
                                             *keys[i].number >= 0;
        }
    }
    return good && ret->bytes_max <= MEGABYTES_MAX;
}

static enum status rotation_from(const struct flags *f,
                                 struct server_options *o, struct fault *reterr)
{
    struct log_rotation *r = &o->log_rotation;
    const char *text = flags_text(f, "log-rotation-config-json");
    yaml_parser_t parser;
    yaml_document_t document;
    size_t files = 0;
    for (size_t i = 0; i < o->log_outputs_count; i++) {
        files += server_options_is_log_file(o->log_outputs[i]);
    }
    if (files != 1) {
        return fault_set(reterr, ST_INVALID,
                         "--enable-log-rotation needs exactly one file in "
                         "--log-outputs, but %zu files are listed there",
                         files);
    }
    must(yaml_parser_initialize(&parser) == 1);
    yaml_parser_set_input_string(&parser, (const unsigned char *)text,
                                 strlen(text));
    bool good = yaml_parser_load(&parser, &document) == 1;
    if (good) {
        good = read_rotation(&document, r);
        yaml_document_delete(&document);
    }
    yaml_parser_delete(&parser);
    if (!good) {
        return fault_set(
            reterr, ST_INVALID,
            "--log-rotation-config-json is '%s': it must have the form "
            "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, "
            "\"localtime\": false, \"compress\": false}",
            text);
    }
    r->is_on = true;
    r->bytes_max = (r->bytes_max > 0 ? r->bytes_max : MEGABYTES) * MEGABYTE;
    return ST_OK;
}

enum status server_options_log(const struct flags *f, struct server_options *o,
                               struct fault *reterr)
{
    o->log_level = flags_bool(f, "debug")
                       ? LOG_DEBUG
                       : level_of(flags_text(f, "log-level"));
    o->log_format =
        strcmp(flags_text(f, "log-format"), "json") == 0 ? LOG_JSON : LOG_TEXT;
    const char *prefixes = flags_text(f, "access-log-prefix");
    o->access_log = flags_text(f, "access-log");
    o->access_prefixes =
        prefixes[strspn(prefixes, ", \t")] != '\0' ? prefixes : NULL;
    if (o->access_prefixes != NULL && o->access_log[0] == '\0') {
        return fault_set(reterr, ST_INVALID,
                         "--access-log-prefix needs --access-log FILE");
    }
    enum status st = outputs_from(f, o, reterr);
    if (st == ST_OK && flags_bool(f, "enable-log-rotation")) {
        st = rotation_from(f, o, reterr);
    }
    return st;
}
