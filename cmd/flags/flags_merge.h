/* YAML merge keys (<<), with the precedence of the parser that etcd uses: a
 * merge overrides the keys above it and is overridden by those below it, and in
 * a list of merges the first one wins.  Sections are replaced, not combined. */
#ifndef CMD_FLAGS_FLAGS_MERGE_H
#define CMD_FLAGS_FLAGS_MERGE_H

#include <yaml.h>

#include "lib/base/buf.h"

struct flags_pair {
    const yaml_node_t *key, *value;
    /* Identifies the mapping that defines the pair; 0 is the outermost. */
    size_t origin;
    bool is_overridden; /* a pair from another mapping overrides this one */
};

/* Appends the mapping's pairs to `to`, with its merges expanded. Each visited
 * node decrements *budget. Returns NULL on success, or an error message about
 * *reterr_node. */
const char *flags_merge(yaml_document_t *document, const yaml_node_t *map,
                        size_t *budget, struct buf *to,
                        const yaml_node_t **reterr_node);

#endif
