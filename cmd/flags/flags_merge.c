
#include "cmd/flags/flags_merge.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/must.h"

#define DEPTH_MAX 32

struct merge {
    yaml_document_t *document;
    size_t budget, origins;
    struct buf *to;
    const yaml_node_t *culprit;
};

static const char too_large[] = "YAML aliases (*name) make the configuration "
                                "too large; use fewer aliases";

static bool is_merge_key(const yaml_node_t *key)
{
    return key->type == YAML_SCALAR_NODE &&
           strcmp((const char *)key->data.scalar.value, "<<") == 0 &&
           (key->data.scalar.style == YAML_PLAIN_SCALAR_STYLE ||
            strcmp((const char *)key->tag, "tag:yaml.org,2002:merge") == 0);
}

/* NOLINTNEXTLINE(misc-no-recursion): at most DEPTH_MAX deep */
static const char *expand(struct merge *m, const yaml_node_t *map, size_t depth)
{
    const size_t origin = m->origins++;
    if (map->type != YAML_MAPPING_NODE) {
        return "a merge key must be followed by a mapping, or by a list of "
               "mappings";
    }
    if (depth > DEPTH_MAX) {
        return "a mapping is merged into itself, or merges are nested too "
               "deeply";
    }
    for (const yaml_node_pair_t *p = map->data.mapping.pairs.start;
         p < map->data.mapping.pairs.top; p++) {
        const struct flags_pair pair = {
            .key = yaml_document_get_node(m->document, p->key),
            .value = yaml_document_get_node(m->document, p->value),
            .origin = origin};
        const bool merges = is_merge_key(pair.key);
        const bool is_list = merges && pair.value->type == YAML_SEQUENCE_NODE;
        const yaml_node_item_t *items =
            is_list ? pair.value->data.sequence.items.start : &p->value;
        size_t count =
            is_list ? (size_t)(pair.value->data.sequence.items.top - items)
                    : merges;
        m->culprit = pair.key;
        if (m->budget <= count) {
            return too_large;
        }
        m->budget -= count + 1;
        if (!merges) {
            buf_append(m->to,
                       (struct bytes){(const uint8_t *)&pair, sizeof pair});
        }
        while (count-- > 0) {
            m->culprit = pair.key;
            const char *why =
                expand(m, yaml_document_get_node(m->document, items[count]),
                       depth + 1);
            if (why != NULL) {
                return why;
            }
        }
    }
    return NULL;
}

/* Compares only the first 128 bytes, because no setting has a longer name. */
static int compare_names(const struct flags_pair *a, const struct flags_pair *b)
{
    const struct flags_pair *const both[] = {a, b};
    const char *names[2];
    for (size_t i = 0; i < 2; i++) {
        names[i] = both[i]->key->type == YAML_SCALAR_NODE
                       ? (const char *)both[i]->key->data.scalar.value
                       : "";
    }
    return strncmp(names[0], names[1], 128);
}

static int compare(const void *x, const void *y, void *all)
{
    const size_t a = *(const size_t *)x, b = *(const size_t *)y;
    const struct flags_pair *pairs = all;
    const int order = compare_names(&pairs[a], &pairs[b]);
    return order != 0 ? order : (a > b) - (a < b);
}

static void mark_overridden(struct flags_pair *pairs, size_t count)
{
    size_t *order = xcalloc(count + 1, sizeof *order);
    for (size_t i = 0; i < count; i++) {
        order[i] = i;
    }
    qsort_r(order, count, sizeof *order, compare, pairs);
    const struct flags_pair *last = NULL; /* the last pair with this name */
    for (size_t i = count; i-- > 0;) {
        struct flags_pair *p = &pairs[order[i]];
        last = last != NULL && compare_names(p, last) == 0 ? last : p;
        p->is_overridden = p->origin != last->origin;
    }
    free(order);
}

const char *flags_merge(yaml_document_t *document, const yaml_node_t *map,
                        size_t *budget, struct buf *to,
                        const yaml_node_t **reterr_node)
{
    struct merge m = {.document = document, .budget = *budget, .to = to};
    const char *why = expand(&m, map, 0);
    *budget = m.budget;
    *reterr_node = m.culprit;
    if (why == NULL) {
        mark_overridden((void *)to->data, to->size / sizeof(struct flags_pair));
    }
    return why;
}
