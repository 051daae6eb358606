/* The commands' side of admin/deploy/inventory.h. */
#ifndef CMD_DEPLOY_INVENTORY_H
#define CMD_DEPLOY_INVENTORY_H

#include "admin/deploy/inventory.h"
#include "cmd/service/service.h"

struct inventory inventory_of(struct service *c);

/* Returns "; the services with agents are: …" for the end of a message, or ""
 * if the user can see none. */
const char *inventory_other_services(struct service *c, struct arena *arena);

/* Returns the time and author of a key's last change, as " at … by …". */
const char *inventory_origin(const struct kv_item *item, struct arena *arena);

#endif
