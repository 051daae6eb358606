/* What is live at a revision of the time before another one, in the order in
 * which it was made: as etcd's rows are after a compaction.
 *
 * Our rows are in order of keys, so these are gathered and sorted, so many at a
 * time; each pass over the keys takes the next ones. */
#ifndef STORE_SNAPSHOT_SCAN_COMPACTED_H
#define STORE_SNAPSHOT_SCAN_COMPACTED_H

#include "store/internal.h"

#define OLDER_MAX ((size_t)512 << 10)

/* A live version; bytes are the map's, or the walk's. */
struct kept {
    int64_t mod_revision, create_revision, version, lease;
    struct bytes key, value; /* not checked yet, and perhaps in pieces */
    uint64_t value_size;
    uint32_t sub, value_crc, whole_crc;
    bool pieced;
};
struct kept kept_of(struct bytes key, const struct version *v);

struct older {
    const struct store *s;   /* nothing of it is in memtables */
    int64_t at;              /* live then, ... */
    int64_t until;           /* ... and made up to this revision */
    size_t max;              /* at once: 0 is OLDER_MAX, some 40 MB */
    const atomic_bool *stop; /* true: ends with ST_CANCELED; may be NULL */

    bool any_live; /* when it is over: at all, the younger ones too */

    /* Of the present pass. */
    struct kept *list;
    size_t count, capacity, next;
    struct kept after, before; /* only those between, both not included */
    bool has_after, has_before, begun;
    struct arena arena;
};

/* *ret: NULL when there are no more; else valid until the next call. */
enum status older_next(struct older *o, const struct kept **ret,
                       struct fault *reterr) MUST_USE;
void older_fini(struct older *o); /* a zeroed one is fine */

#endif
