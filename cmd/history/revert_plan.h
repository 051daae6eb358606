/* Computes the changes that a revert has to make. Planning only reads from the
 * cluster.
 *
 * A key is restored with its attribute record (lib/kv/attr_record.h), which
 * holds its mode and owner. Deleted parent directories get back their markers,
 * the keys that end in '/'. Stock etcd has no attribute records. */
#ifndef CMD_HISTORY_REVERT_PLAN_H
#define CMD_HISTORY_REVERT_PLAN_H

#include "cmd/ctl/prefetch.h"
#include "cmd/history/selection.h"
#include "lib/base/omap.h"
#include "lib/kv/attr_record.h"
#include "lib/kv/links.h"

/* A key at one revision. */
struct revert_version {
    /* The key without its value; NULL if the key does not exist. */
    const Mvccpb__KeyValue *kv;
    struct fs_record record;
    struct kv_link link;
    uint64_t number; /* the inode number that mounts show */
    uint64_t size;   /* the value's size; 0 if the server does not report it */
    uint32_t sum;    /* its checksum, likewise */
};

enum revert_action {
    REVERT_NOTHING,
    REVERT_DELETE,
    REVERT_ATTRIBUTES, /* restore only the attributes */
    REVERT_PUT
};

/* Whether a private directory has admitted more users at any time since the
 * target revision. */
enum revert_protection {
    REVERT_UNCHECKED,
    REVERT_STAYED_CLOSED,
    REVERT_OPENED
};

/* A key that the revert changes, or a directory's marker key, which may stay
 * unchanged. */
struct revert_entry {
    struct bytes key;
    struct revert_version old, now;
    enum revert_action action;
    struct bytes value; /* the old value, for REVERT_PUT */
    /* The mod revision that the key must still have when it is written. */
    int64_t revision;
    bool is_selected;    /* false for a parent directory of the selected keys */
    uint64_t new_number; /* of the new inode that the file gets, or 0 */
    /* The directory is deleted only if it has gained no key since the plan. */
    bool must_stay_empty;
    /* For a directory: facts that are read when they are first needed. `links`
     * has the sorted inode number of each hard link below the directory. */
    enum revert_protection protection;
    struct buf *links;
};

/* A plan is never freed. It holds all values that it restores, so a compaction
 * cannot stop a revert halfway. */
struct revert_plan {
    /* Set by the caller. */
    struct selection selection;
    const struct omap *only; /* if set, other keys count as not selected */
    int64_t to;
    size_t changes_max; /* planning stops once changes_count exceeds this */
    /* If set, the plan only compares `to` with the revision `compared`, or with
     * the present if that is 0, and cannot be carried out. This is called for
     * each key that differs, even if a revert would spare it. */
    void (*on_difference)(const struct revert_entry *e);
    int64_t compared;
    /* If set, a revert in batches reports how many keys it has written. */
    void (*on_progress)(size_t done, size_t all);

    /* The store's current revision when the plan was made. */
    int64_t now;
    struct revert_entry *entries; /* sorted by key */
    size_t count, capacity;
    /* New keys that have the name of a directory above a key of `only`. Without
     * `only`, the new keys that are spared (revert_rivals.h). */
    struct omap rivals;
    size_t changes_count; /* the number of selected keys that change */
    size_t spared_count;  /* the number of registrations that differ but stay */
    size_t reports_count; /* the same for agents' reports */
    /* Whether any response from the cluster included the keys' file attributes
     * (mode and owner), and whether any lacked them. */
    bool has_records, lacks_records;
    struct buf warnings; /* lines to print after a successful revert */
};

/* Fills in the plan. Ends the process if a restored key would be exposed to
 * users who could not enter its directory at revision plan->to, or would take
 * the name of a live file or directory. */
void revert_plan_make(struct revert_plan *plan);

/* Adds the key to plan->rivals, if it has such a name. */
void revert_plan_note_rival(struct revert_plan *plan, struct bytes key);

/* Returns NULL if the plan has no entry for the key. */
struct revert_entry *revert_plan_find(const struct revert_plan *plan,
                                      struct bytes key);
/* Returns the entry of the key's next parent directory, outermost first, or
 * NULL after the last. *at must start at 0. */
struct revert_entry *revert_plan_parent(const struct revert_plan *plan,
                                        struct bytes key, size_t *at);

/* Reads a key at a revision. The result points into *ret_response, which the
 * caller frees. */
struct revert_version
revert_plan_read(struct revert_plan *plan, struct bytes key, int64_t revision,
                 Etcdserverpb__RangeResponse **ret_response);
/* Sends the request of a later revert_plan_read(). */
void revert_plan_prefetch(struct prefetch *p, struct bytes key,
                          int64_t revision);
/* Returns the size of the version's value, or an assumed one. */
uint64_t revert_size_to_read(const struct revert_plan *plan,
                             const struct revert_version *v);
/* Counts the current names of a hard-linked file below a directory. */
size_t revert_plan_count_names(struct revert_plan *plan,
                               struct revert_entry *directory,
                               const struct kv_link *link);

/* Returns true if a directory with a new marker has other keys after the
 * revert. */
bool revert_directory_stays(const struct revert_plan *plan, struct bytes key);

bool revert_is_marker(struct bytes key);
/* A marker that only a share's trial needs counts as absent. */
bool revert_is_absent(struct bytes key, const struct revert_version *v);
bool revert_is_private(const struct revert_version *directory);
/* Returns true if the directory's `after` version admits a user that its
 * `before` version excludes. */
bool revert_opens(const struct revert_version *before,
                  const struct revert_version *after);
/* Appends the attribute record that the restored key is to get: that of `old`,
 * but with the inode number and the trial attributes of `now`. */
void revert_record(const struct revert_version *old,
                   const struct revert_version *now, struct buf *to);

#endif
