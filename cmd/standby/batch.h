/* Collects changes for the destination, and commits them in as few transactions
 * as its limits allow. */
#ifndef CMD_STANDBY_BATCH_H
#define CMD_STANDBY_BATCH_H

#include "cmd/standby/sites.h"
#include "lib/kv/links.h"

void batch_set_ops_max(size_t count);
/* The number of puts and deletions that were committed. */
uint64_t batch_total(void);

/* Whether the batch would still fit into one transaction with these changes. */
bool batch_has_room(size_t count, size_t size_bytes);
bool batch_is_empty(void);
/* Begins another revision. Its changes replace those of the same names that the
 * batch already has. */
void batch_next_revision(void);

/* Copies a source's item. With `in_place`, the put changes all names of that
 * hard-linked file of the destination. Otherwise the name becomes a file of its
 * own. */
void batch_put(const struct kv_item *item, const struct kv_link *in_place);
/* Puts a directory's marker key such that only root may enter it. */
void batch_close(struct bytes name);
void batch_delete(struct bytes name);

/* With `is_final`, the last transaction has the standby's newest checkpoint. */
void batch_commit(bool is_final);
/* Commits a hard link, after the batch. Returns NULL, or the reason why the
 * destination refused it. */
const char *batch_link(struct bytes from, struct bytes to);

/* Whether the destination's item already is a copy of the source's, apart from
 * its hard links. Values are compared by size and checksum. */
bool batch_is_copy(const struct kv_item *source,
                   const struct kv_item *destination);
bool batch_is_marker(struct bytes name);

#endif
