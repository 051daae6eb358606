/* Reads a service's machines, stored releases and stable release, for the
 * commands and for a member's web page. */
#ifndef ADMIN_DEPLOY_INVENTORY_H
#define ADMIN_DEPLOY_INVENTORY_H

#include "admin/deploy/records.h"
#include "lib/base/arena.h"
#include "lib/base/fault.h"
#include "lib/kv/types.h"

struct inventory_keys {
    const struct kv_item *items;
    size_t count;
    bool more;
    int64_t revision;
};

struct inventory {
    const char *service;
    /* Waits for a read, and copies its result into the arena. */
    enum status (*read)(void *arg, struct kv_range_spec spec,
                        struct arena *arena, struct inventory_keys *ret,
                        struct fault *reterr);
    void *arg;
};

/* Returns the key range of a folder of the service, such as "machines/". */
struct kv_keys inventory_folder(struct inventory c, struct arena *arena,
                                const char *folder);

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
enum status inventory_fleet(struct inventory c, struct fleet *f,
                            struct fault *reterr) MUST_USE;
/* Returns NULL if there is no such machine. */
const struct fleet_machine *inventory_find(const struct fleet *f,
                                           const char *name);

struct stored_release {
    char id[RELEASE_ID_SIZE];
    const struct kv_item *item; /* the release's key, without its value */
};

/* Lists the releases, the most recently deployed first. */
enum status inventory_releases(struct inventory c, struct arena *arena,
                               struct stored_release **ret, size_t *ret_count,
                               struct fault *reterr) MUST_USE;
/* Each attempt has a key with this prefix and its ID, unless it has succeeded.
 * Only so many are kept. */
#define INVENTORY_ATTEMPTS     "messages/attempt-"
#define INVENTORY_ATTEMPTS_MAX 6
/* Lists those keys without their values, the newest first. */
enum status inventory_attempts(struct inventory c, struct arena *arena,
                               struct inventory_keys *ret,
                               struct fault *reterr) MUST_USE;
/* Reads the service's key `name` (such as "stable"), with its author. *ret
 * is NULL if the key is absent. */
enum status inventory_key(struct inventory c, const char *name,
                          struct arena *arena, const struct kv_item **ret,
                          struct fault *reterr) MUST_USE;

#endif
