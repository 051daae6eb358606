/* What a revert has to change. Planning only reads from the cluster.
 *
 * A key is restored with its attribute record (fs/core/attr_record.h), and with
 * the markers of any parent directories that were deleted. Stock etcd has no
 * attribute records. api/ui/restore.js follows the same rules. */
#ifndef CMD_CTL_COMMANDS_REVERT_PLAN_H
#define CMD_CTL_COMMANDS_REVERT_PLAN_H

#include "cmd/ctl/commands/selection.h"
#include "fs/core/attr_record.h"

/* A key at one revision. */
struct revert_version {
    const Mvccpb__KeyValue *kv; /* without its value; NULL: it does not exist */
    struct fs_record record;
    uint64_t size; /* of the value; 0 if the server does not report it */
};

enum revert_action {
    REVERT_NOTHING,
    REVERT_DELETE,
    REVERT_ATTRIBUTES, /* the value stays */
    REVERT_PUT
};

/* A key that changes, or the marker of a directory. */
struct revert_entry {
    struct bytes key;
    struct revert_version old, now;
    enum revert_action action;
    struct bytes value; /* the old value, for REVERT_PUT */
    int64_t revision;   /* the mod revision that transactions expect */
    bool is_selected;   /* false: a parent directory of the selection */
};

/* A plan is never freed. It holds all values that it restores, so a compaction
 * cannot stop a revert halfway. */
struct revert_plan {
    /* Set by the caller. */
    struct selection selection;
    int64_t to;
    size_t changes_max; /* planning stops once there are more changes */

    int64_t now;                  /* the revision that was read */
    struct revert_entry *entries; /* sorted by key */
    size_t count, capacity;
    size_t changes_count; /* of selected keys */
    /* Whether responses had attribute records. */
    bool has_records, lacks_records;
    struct buf warnings; /* lines to print after a successful revert */
};

/* Ends the process if a key would become accessible to users that a directory
 * excluded at the target revision. */
void revert_plan_make(struct revert_plan *plan);

/* Returns the entry of the key's next parent directory, outermost first, or
 * NULL after the last. *at must start at 0. */
struct revert_entry *revert_plan_parent(const struct revert_plan *plan,
                                        struct bytes key, size_t *at);

bool revert_is_marker(struct bytes key);
bool revert_is_private(const struct revert_version *directory);
/* Returns true if a directory that was private admits users afterwards that it
 * excluded before. */
bool revert_opens(const struct revert_version *before,
                  const struct revert_version *after);
/* Appends the old attribute record, adapted to the key's current state. */
void revert_record(const struct revert_version *old,
                   const struct revert_version *now, struct buf *to);

#endif
