/* YAML merge keys (<<), with the precedence of the parser that etcd uses: a
 * merge overrides the keys above it and is overridden by those below it, and in
 * a list of merges the first one wins.  Sections are replaced, not combined. */
#ifndef CMD_FLAGS_FLAGS_MERGE_H
#define CMD_FLAGS_FLAGS_MERGE_H

#include <yaml.h>

#include "lib/base/buf.h"

struct flags_pair {
    const yaml_node_t *key, *value;
    size_t origin;      /* which mapping has it; 0: the outermost */
    bool is_overridden; /* by a pair of another mapping */
};

/* Appends the mapping's pairs to `to`, with its merges expanded.  Each node
 * that is visited takes one from *budget.  Returns NULL, or why *reterr_node is
 * wrong. */
const char *flags_merge(yaml_document_t *document, const yaml_node_t *map,
                        size_t *budget, struct buf *to,
                        const yaml_node_t **reterr_node);

#endif
