/* The newest changes, in memory, in front of LMDB.
 *
 * Ordered by key, and found by its hash; the versions of one key hang on its
 * node, newest first.  A second order, by revision, serves the watch hub and
 * the flush.  Groups (the `dirs` index) and rows of the lease table have lists
 * of their own: only their newest state is kept, and the one before, for who
 * reads while a large command is carried out (steps.h).
 *
 * A memtable is written by the loop's thread alone.  Once frozen it is never
 * written again, so the store thread and the loop read it without locks.
 */
#ifndef STORE_BACKEND_MEMTABLE_H
#define STORE_BACKEND_MEMTABLE_H

#include "lib/base/arena.h"
#include "lib/base/hmap.h"
#include "store/backend/version.h"

#define MEMTABLE_LEVELS_MAX 16

struct mem_version {
    struct version v;
    struct mem_version *older; /* of the same key, in the same memtable */
    const struct mem_key *key;
};

struct mem_key {
    struct hmap_node node; /* private: by the key's hash */
    struct bytes key;
    struct mem_version *newest;
    uint64_t prefix; /* the key's first eight bytes, for quick comparison */
    struct mem_key *next[];
};

struct mem_group {
    struct bytes key;
    struct group g;       /* from `revision` on */
    struct group *before; /* until then; NULL: what older memtables know */
    int64_t revision;
    uint64_t prefix;
    struct mem_group *next[];
};

struct mem_lease {
    struct bytes key;
    struct lease_row l; /* likewise */
    struct lease_row *before;
    int64_t revision;
    uint64_t prefix;
    struct mem_lease *next[];
};

/* A piece of a value (chunks.h), or the bytes that were appended to one. */
struct mem_piece {
    struct hmap_node node; /* private: by id */
    uint64_t id;
    size_t from; /* older memtables and the file have the bytes before this */
    uint8_t *data;
    size_t size;
    bool is_list;
    struct mem_piece *next; /* added to this memtable earlier */
};
/* Pieces that a staging names, or names no more. */
struct mem_naming {
    struct bytes list;
    int count; /* 1 or -1 */
    const struct mem_naming *next;
};

struct memtable;

struct memtable *memtable_new(void);
void memtable_free(struct memtable *m); /* NULL is fine */

/* Adds a version, newer than all that are inside; key and bytes are copied. */
void memtable_add(struct memtable *m, struct bytes key,
                  const struct version *v);
/* Replaces the key's newest version, whose revision no reader has seen yet, by
 * a copy of it with another value, attributes or times. */
void memtable_amend(struct memtable *m, struct bytes key,
                    const struct version *v);
/* Sets the state of a group from a revision on, which is the newest; the key is
 * copied when it is new. */
void memtable_set_group(struct memtable *m, struct bytes key,
                        const struct group *g, int64_t revision);
/* Likewise of a row of the lease table. */
void memtable_set_lease(struct memtable *m, struct bytes key,
                        const struct lease_row *l, int64_t revision);

/* Appends a copy of the bytes to a piece that is `from` bytes long; 0 creates
 * it.  The piece's data may move. */
void memtable_add_piece(struct memtable *m, uint64_t id, bool is_list,
                        size_t from, struct bytes bytes);
/* NULL: not here. */
const struct mem_piece *memtable_find_piece(const struct memtable *m,
                                            uint64_t id);
const struct mem_piece *memtable_pieces(const struct memtable *m);
void memtable_add_naming(struct memtable *m, struct bytes list, int count);
const struct mem_naming *memtable_namings(const struct memtable *m);

/* Copies all that a reader of the newest state finds in `from`, which is newer
 * than everything in `to`. The copy cannot be flushed. */
void memtable_copy(struct memtable *to, const struct memtable *from);

/* NULL: not here. */
const struct mem_key *memtable_find(const struct memtable *m, struct bytes key);
/* The first node with a key >= key; NULL at the end. */
const struct mem_key *memtable_from(const struct memtable *m, struct bytes key);
static inline const struct mem_key *mem_key_next(const struct mem_key *k)
{
    return k->next[0];
}
/* The newest version of the key at or before the revision; NULL: none here. */
const struct mem_version *mem_key_at(const struct mem_key *k, int64_t revision);

/* At the newest revision or the one before; NULL: not here. */
static inline const struct group *mem_group_at(const struct mem_group *g,
                                               int64_t revision)
{
    return g->revision <= revision ? &g->g : g->before;
}
const struct group *memtable_find_group(const struct memtable *m,
                                        struct bytes key, int64_t revision);
const struct mem_group *memtable_groups_from(const struct memtable *m,
                                             struct bytes key);
static inline const struct mem_group *mem_group_next(const struct mem_group *g)
{
    return g->next[0];
}

static inline const struct lease_row *mem_lease_at(const struct mem_lease *l,
                                                   int64_t revision)
{
    return l->revision <= revision ? &l->l : l->before;
}
const struct lease_row *memtable_find_lease(const struct memtable *m,
                                            struct bytes key, int64_t revision);
const struct mem_lease *memtable_leases_from(const struct memtable *m,
                                             struct bytes key);
static inline const struct mem_lease *mem_lease_next(const struct mem_lease *l)
{
    return l->next[0];
}

/* The changes in the order in which they were made. */
size_t memtable_changes_count(const struct memtable *m);
const struct mem_version *memtable_change(const struct memtable *m, size_t i);
/* The place of the first change of a revision >= revision. */
size_t memtable_changes_from(const struct memtable *m, int64_t revision);

/* Nodes lie all over the memory, and who follows one pointer after the other
 * waits for each.  These have several brought into the processor's cache side
 * by side, and change nothing. */
#define MEMTABLE_WARM_MAX 16
/* For memtable_find() of these keys, and their newest versions. */
void memtable_warm_keys(const struct memtable *m, const struct bytes *keys,
                        size_t count);
/* The versions of some keys from this one on; the first that is left out. */
const struct mem_key *mem_keys_warm(const struct mem_key *k);
/* For who goes through the changes and their keys, and is at the i-th. */
void memtable_warm_changes(const struct memtable *m, size_t i);

/* Memory in use; it grows with each change, not by whole chunks. */
uint64_t memtable_bytes(const struct memtable *m);
/* Old bytes of extended pieces, which the flush has to write again. */
uint64_t memtable_rewritten_bytes(const struct memtable *m);
size_t memtable_keys(const struct memtable *m); /* different ones */

#endif
