/* Reads a service's machines, stored releases and stable release. */
#ifndef CMD_DEPLOY_INVENTORY_H
#define CMD_DEPLOY_INVENTORY_H

#include "admin/deploy/records.h"
#include "cmd/service/service.h"

/* The most machines, and the most releases, that can be listed. */
#define INVENTORY_KEYS_MAX 10000

struct fleet_machine {
    const char *name;
    struct report report;
    int64_t revision, time_ns; /* when the report was written */
};

/* The machines that have an agent for the service, sorted by name. A zeroed
 * struct is empty. */
struct fleet {
    struct fleet_machine *machines;
    size_t count;
    int64_t revision;
    struct arena arena;
};

/* Reads all machines' reports into *f, which is unchanged after a failure. A
 * report larger than REPORT_SIZE_MAX is not downloaded, and counts as
 * malformed. */
enum status inventory_fleet(struct service *c, struct fleet *f,
                            struct fault *reterr) MUST_USE;
/* Returns NULL if there is no such machine. */
const struct fleet_machine *inventory_find(const struct fleet *f,
                                           const char *name);

/* Returns "; the services with agents are: …" for the end of a message, or ""
 * if the user can see none. */
const char *inventory_other_services(struct service *c, struct arena *arena);

struct stored_release {
    char id[RELEASE_ID_SIZE];
    const struct kv_item *item; /* the release's key, without its value */
};

/* Lists the releases, the most recently deployed first. */
enum status inventory_releases(struct service *c, struct arena *arena,
                               struct stored_release **ret, size_t *ret_count,
                               struct fault *reterr) MUST_USE;
/* Reads the service's key `name` ("stable" or "trial"), with its author. *ret
 * is NULL if the key is absent. */
enum status inventory_key(struct service *c, const char *name,
                          struct arena *arena, const struct kv_item **ret,
                          struct fault *reterr) MUST_USE;
/* Returns the time and author of a key's last change, as " at … by …". */
const char *inventory_origin(const struct kv_item *item, struct arena *arena);

#endif
