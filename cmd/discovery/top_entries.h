/* The entries of a mount's root, as a client sees them. With authentication,
 * mounts close those that have no stored mode (fs/core/access/closed.h). */
#ifndef CMD_DISCOVERY_TOP_ENTRIES_H
#define CMD_DISCOVERY_TOP_ENTRIES_H

#include "cmd/service/service.h"

/* Whether mounts of this cluster close entries. Call it after a response. */
bool top_entries_close(const struct service *c);
bool item_has_mode(const struct kv_item *item);

/* Returns the directory of the store's root that holds the key, with its slash.
 * It is empty if the key is itself an entry of the root. */
struct bytes top_directory_of(struct bytes key);
/* Makes such a directory a registry (lib/kv/registry.h) if it holds nothing but
 * registrations. Returns ST_EXISTS if it stays closed. */
enum status top_directory_open(struct service *c, struct bytes directory,
                               struct fault *reterr) MUST_USE;

enum top_state {
    TOP_OPEN,
    TOP_PARTLY_CLOSED, /* a registry with keys that have no stored mode */
    TOP_CLOSED
};
enum status top_directory_state(struct service *c, struct bytes directory,
                                enum top_state *ret,
                                struct fault *reterr) MUST_USE;

#endif
