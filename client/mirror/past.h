/* Keeps the names and attributes that were read at old revisions. A program in
 * .keelfs/at would otherwise pay several round trips for each file.
 *
 * A revision never changes, but it can be compacted, and the user can lose the
 * right to read it. So listings always come from the cluster, a value that was
 * fetched ahead serves only one read, and nothing is answered later than a
 * second after a successful read at its revision. A gap discards everything.
 * Mounts check local users' permissions above the mirror, and so in the same
 * way with or without this cache. */
#ifndef CLIENT_MIRROR_PAST_H
#define CLIENT_MIRROR_PAST_H

#include "lib/base/arena.h"
#include "lib/base/omap.h"
#include "lib/kv/kv.h"

struct mirror;

struct mirror_past {
    struct omap facts;
    struct arena arena;
    uint64_t epoch;
    int64_t confirmed_ns; /* the last time for any revision */
    /* The values that were fetched ahead and are unread, and their cost. */
    struct omap values;
    uint64_t values_bytes;
    uint64_t earned_bytes; /* see past_values.c */
    bool has_missed;       /* a value had to be fetched on demand */
};

/* What is known of a key or directory at one revision. */
struct mirror_past_name {
    struct kv_item item;
    bool is_requested; /* its value was, since the name was last listed */
};

void mirror_past_clear(struct mirror_past *p);
/* Frees the memory unless the cache is in use. */
void mirror_past_expire(struct mirror_past *p);

/* Records a response. Only a linearizable read, such as the look-up of
 * at/REVISION, starts to keep a revision. In a transaction, an item without
 * attributes may just lack them, and is not kept. */
void mirror_past_note(struct mirror *m, const struct kv_range_spec *spec,
                      const struct kv_range_result *result, bool in_txn);

/* Records that the revision exists now, and starts to keep it. */
void mirror_past_confirm(struct mirror *m, int64_t revision);
/* Whether a read at this revision has succeeded within the last second. */
bool mirror_past_is_confirmed(const struct mirror *m, int64_t revision);
/* Returns false unless the read is a look-up whose result is known. *ret is
 * valid until the next mirror_past_note(). */
bool mirror_past_find(const struct mirror *m, const struct kv_range_spec *spec,
                      struct kv_range_result *ret);

/* Returns the file that the read wants the value of, or NULL if it is another
 * kind of read or the file is unknown. The revision may be unconfirmed. */
struct mirror_past_name *mirror_past_file(const struct mirror *m,
                                          const struct kv_range_spec *spec);
/* Returns the first known file of the revision from this key on, or NULL. */
struct mirror_past_name *mirror_past_file_from(const struct mirror_past *p,
                                               int64_t revision,
                                               struct bytes key);

/* --- past_values.c --- */

/* Returns true if the read's value was fetched ahead; *ret is then allocated
 * from `arena`. Otherwise it may fetch other values, and the caller fetches
 * this one. */
bool mirror_past_take_value(struct mirror *m, struct arena *arena,
                            const struct kv_range_spec *spec,
                            struct kv_range_result *ret);
void mirror_past_drop_values(struct mirror_past *p);

#endif
