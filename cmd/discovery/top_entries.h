/* The entries of a mount's root, as a client sees them. With authentication,
 * mounts close those that have no stored mode (fs/core/access/closed.h). */
#ifndef CMD_DISCOVERY_TOP_ENTRIES_H
#define CMD_DISCOVERY_TOP_ENTRIES_H

#include "cmd/service/service.h"

/* Whether mounts of this cluster close entries. Call it after a response. */
bool top_entries_close(const struct service *c);
bool item_has_mode(const struct kv_item *item);
/* The key of a lock or an election ends in its lease. */
bool item_is_lock(const struct kv_item *item);

/* Returns the directory of the store's root that holds the key, with its slash.
 * It is empty if the key is itself an entry of the root. */
struct bytes top_directory_of(struct bytes key);
/* Gives such a directory the mode 0755 if it has no marker, and holds nothing
 * but registrations. Returns ST_EXISTS if it stays without a mode. */
enum status top_directory_open(struct service *c, struct bytes directory,
                               struct fault *reterr) MUST_USE;

#endif
