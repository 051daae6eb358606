/* The memtable: three skip lists (keys, groups, leases) and a vector of
 * changes.
 *
 * Heights come from a generator with a fixed seed, so that runs repeat.  The
 * lists share their shape: a node begins with (key, payload, prefix) and ends
 * in its towers; the search compares eight bytes as a number first and looks
 * at the whole keys only when those are equal.
 */

#include "store/backend/memtable.h"

#include <stdlib.h>

#include "lib/base/hash/crc32c.h"
#include "lib/base/must.h"
#include "lib/base/prng.h"

#define SEED UINT64_C(0x6b65656c6d656d74)

/* A key that was added, and what points behind it, level by level. */
struct finger {
    struct mem_key *at;
    struct mem_key **behind[MEMTABLE_LEVELS_MAX];
};

struct memtable {
    struct arena arena;
    /* Key nodes and authors, which are read for many versions.  Apart from the
     * values they take few cache lines and pages. */
    struct arena keys_arena;
    struct prng prng;
    struct mem_key *keys[MEMTABLE_LEVELS_MAX];
    struct mem_group *groups[MEMTABLE_LEVELS_MAX];
    struct mem_lease *leases[MEMTABLE_LEVELS_MAX];
    int keys_levels, groups_levels, leases_levels;
    struct hmap by_hash; /* of mem_key.node */
    /* Keys often come in order, and those of moves in two: that of the last one
     * first. */
    struct finger fingers[2];
    struct hmap pieces_by_id;
    struct mem_piece *pieces;
    uint64_t rewritten_bytes;
    uint64_t pieces_bytes; /* of their data, which is not in the arena */
    const struct mem_naming *namings;
    struct bytes author; /* of the latest version, which the next may share */

    struct mem_version **changes;
    size_t changes_count, changes_capacity;
};

struct memtable *memtable_new(void)
{
    struct memtable *m = xcalloc(1, sizeof *m);
    prng_init(&m->prng, SEED);
    m->keys_levels = 1;
    m->groups_levels = 1;
    m->leases_levels = 1;
    return m;
}

void memtable_free(struct memtable *m)
{
    if (m == NULL) {
        return;
    }
    hmap_fini(&m->by_hash);
    for (struct mem_piece *p = m->pieces; p != NULL; p = p->next) {
        free(p->data);
    }
    hmap_fini(&m->pieces_by_id);
    arena_fini(&m->arena);
    arena_fini(&m->keys_arena);
    free(m->changes);
    free(m);
}

/* The first eight bytes, big-endian, padded with zeros: where two of them
 * differ, they order as the keys do. */
static uint64_t prefix_of(struct bytes key)
{
    uint64_t prefix = 0;
    const size_t size = key.size < 8 ? key.size : 8;
    for (size_t i = 0; i < size; i++) {
        prefix |= (uint64_t)key.data[i] << (56 - 8 * i);
    }
    return prefix;
}

static bool less(uint64_t a_prefix, struct bytes a, uint64_t b_prefix,
                 struct bytes b)
{
    if (a_prefix != b_prefix) {
        return a_prefix < b_prefix;
    }
    return bytes_compare(a, b) < 0;
}

/* One node in four reaches the next level. */
static int height_new(struct memtable *m)
{
    uint64_t bits = prng_next(&m->prng);
    int height = 1;
    while (height < MEMTABLE_LEVELS_MAX && (bits & 3) == 0) {
        height++;
        bits >>= 2;
    }
    return height;
}

/* Defines the search in one of the two lists: fills in, for each level, the
 * place that points to the first node >= key, and returns that node. */
#define DEFINE_SEARCH(name, type, heads, levels)                               \
    static struct type *name(const struct memtable *m, uint64_t prefix,        \
                             struct bytes key, struct type ***ret_places)      \
    {                                                                          \
        struct type *const *tower = m->heads;                                  \
        struct type *found = NULL;                                             \
        for (int level = m->levels - 1; level >= 0; level--) {                 \
            struct type *node = tower[level];                                  \
            while (node != found &&                                            \
                   less(node->prefix, node->key, prefix, key)) {               \
                tower = node->next;                                            \
                node = tower[level];                                           \
            }                                                                  \
            found = node;                                                      \
            if (ret_places != NULL) {                                          \
                ret_places[level] = (struct type **)(uintptr_t)&tower[level];  \
            }                                                                  \
        }                                                                      \
        return found;                                                          \
    }

DEFINE_SEARCH(search_keys, mem_key, keys, keys_levels)
DEFINE_SEARCH(search_groups, mem_group, groups, groups_levels)
DEFINE_SEARCH(search_leases, mem_lease, leases, leases_levels)

static struct mem_key *find_by_hash(const struct memtable *m, uint64_t hash,
                                    struct bytes key)
{
    for (struct hmap_node *node = hmap_first(&m->by_hash, hash); node != NULL;
         node = hmap_next(node)) {
        struct mem_key *k = container_of(node, struct mem_key, node);
        if (bytes_equal(k->key, key)) {
            return k;
        }
    }
    return NULL;
}

/* Whether the key belongs right behind that one, and is not there. */
static bool is_next(const struct finger *f, uint64_t prefix, struct bytes key)
{
    const struct mem_key *next = f->at == NULL ? NULL : f->at->next[0];
    return f->at != NULL && less(f->at->prefix, f->at->key, prefix, key) &&
           (next == NULL || less(prefix, key, next->prefix, next->key));
}

static void swap_fingers(struct memtable *m)
{
    const struct finger other = m->fingers[1];
    m->fingers[1] = m->fingers[0];
    m->fingers[0] = other;
}

/* Whether one stands where the key belongs; it is the first from now on. */
static bool find_finger(struct memtable *m, uint64_t prefix, struct bytes key)
{
    if (is_next(&m->fingers[0], prefix, key)) {
        return true;
    }
    if (!is_next(&m->fingers[1], prefix, key)) {
        return false;
    }
    swap_fingers(m);
    return true;
}

/* Where the first finger stands; it moves on, and what pointed behind the other
 * one may now point at the node. */
static void link_key(struct memtable *m, struct mem_key *node, int height)
{
    struct finger *f = &m->fingers[0], *other = &m->fingers[1];
    const bool before =
        other->at != NULL &&
        less(node->prefix, node->key, other->at->prefix, other->at->key);
    while (m->keys_levels < height) {
        f->behind[m->keys_levels] = &m->keys[m->keys_levels];
        other->behind[m->keys_levels] = &m->keys[m->keys_levels];
        m->keys_levels++;
    }
    for (int level = 0; level < height; level++) {
        node->next[level] = *f->behind[level];
        *f->behind[level] = node;
        if (before && other->behind[level] == f->behind[level]) {
            other->behind[level] = &node->next[level];
        }
        f->behind[level] = &node->next[level];
    }
    f->at = node;
}

static struct mem_key *key_node(struct memtable *m, struct bytes key)
{
    const uint64_t prefix = prefix_of(key), hash = hash_bytes(key, 0);
    if (!find_finger(m, prefix, key)) {
        struct mem_key *known = find_by_hash(m, hash, key);
        if (known != NULL) {
            return known;
        }
        swap_fingers(m);
        (void)search_keys(m, prefix, key, m->fingers[0].behind);
    }
    const int height = height_new(m);
    struct mem_key *node = arena_get(
        &m->keys_arena, sizeof *node + (size_t)height * sizeof(void *));
    node->key = arena_copy(&m->keys_arena, key);
    node->newest = NULL;
    node->prefix = prefix;
    link_key(m, node, height);
    hmap_insert(&m->by_hash, &node->node, hash);
    return node;
}

static void changes_push(struct memtable *m, struct mem_version *mv)
{
    if (m->changes_count == m->changes_capacity) {
        m->changes_capacity =
            m->changes_capacity == 0 ? 64 : 2 * m->changes_capacity;
        m->changes =
            xrealloc(m->changes, m->changes_capacity * sizeof *m->changes);
    }
    m->changes[m->changes_count++] = mv;
}

static void copy_version(struct memtable *m, struct mem_version *mv,
                         const struct version *v)
{
    must(!v->value_unchecked);
    mv->v = *v;
    mv->v.attrs = arena_copy(&m->arena, v->attrs);
    mv->v.other = arena_copy(&m->arena, v->other);
    if (!bytes_equal(v->author, m->author)) {
        m->author = arena_copy(&m->keys_arena, v->author);
    }
    mv->v.author = m->author;
    mv->v.value = arena_copy(&m->arena, v->value);
    mv->v.value_size = v->pieced ? v->value_size : v->value.size;
    mv->v.value_crc = crc32c(0, v->value);
}

void memtable_amend(struct memtable *m, struct bytes key,
                    const struct version *v)
{
    const struct mem_key *node = memtable_find(m, key);
    must(node != NULL && node->newest->v.mod_revision == v->mod_revision);
    copy_version(m, node->newest, v);
}

void memtable_add(struct memtable *m, struct bytes key, const struct version *v)
{
    must(key.size > 0);
    struct mem_key *node = key_node(m, key);
    must(node->newest == NULL ||
         node->newest->v.mod_revision < v->mod_revision);

    struct mem_version *mv = arena_get(&m->arena, sizeof *mv);
    copy_version(m, mv, v);
    mv->key = node;
    mv->older = node->newest;
    node->newest = mv;
    changes_push(m, mv);
}

/* Defines the setting of what a key has in one of the other two lists. */
#define DEFINE_SET(name, type, value, state, heads, levels, search)            \
    void name(struct memtable *m, struct bytes key, const struct state *to,    \
              int64_t revision)                                                \
    {                                                                          \
        struct type **places[MEMTABLE_LEVELS_MAX];                             \
        const uint64_t prefix = prefix_of(key);                                \
        struct type *found = search(m, prefix, key, places);                   \
        if (found != NULL && bytes_equal(found->key, key)) {                   \
            if (found->revision < revision) {                                  \
                if (found->before == NULL) {                                   \
                    found->before = arena_get(&m->arena, sizeof *to);          \
                }                                                              \
                *found->before = found->value;                                 \
                found->revision = revision;                                    \
            }                                                                  \
            found->value = *to;                                                \
            return;                                                            \
        }                                                                      \
        const int height = height_new(m);                                      \
        while (m->levels < height) {                                           \
            places[m->levels] = &m->heads[m->levels];                          \
            m->levels++;                                                       \
        }                                                                      \
        struct type *node = arena_get(                                         \
            &m->arena, sizeof *node + (size_t)height * sizeof(void *));        \
        node->key = arena_copy(&m->arena, key);                                \
        node->value = *to;                                                     \
        node->before = NULL;                                                   \
        node->revision = revision;                                             \
        node->prefix = prefix;                                                 \
        for (int level = 0; level < height; level++) {                         \
            node->next[level] = *places[level];                                \
            *places[level] = node;                                             \
        }                                                                      \
    }

DEFINE_SET(memtable_set_group, mem_group, g, group, groups, groups_levels,
           search_groups)
DEFINE_SET(memtable_set_lease, mem_lease, l, lease_row, leases, leases_levels,
           search_leases)

static struct mem_piece *find_piece(const struct memtable *m, uint64_t id)
{
    for (struct hmap_node *node = hmap_first(&m->pieces_by_id, hash_u64(id));
         node != NULL; node = hmap_next(node)) {
        struct mem_piece *p = container_of(node, struct mem_piece, node);
        if (p->id == id) {
            return p;
        }
    }
    return NULL;
}

void memtable_add_piece(struct memtable *m, uint64_t id, bool is_list,
                        size_t from, struct bytes bytes)
{
    struct mem_piece *p = find_piece(m, id);
    if (p == NULL) {
        p = arena_get(&m->arena, sizeof *p);
        *p = (struct mem_piece){
            .id = id, .from = from, .is_list = is_list, .next = m->pieces};
        hmap_insert(&m->pieces_by_id, &p->node, hash_u64(id));
        m->pieces = p;
        m->rewritten_bytes += from;
    }
    must(bytes.size > 0 && p->from + p->size == from);
    p->data = xrealloc(p->data, p->size + bytes.size);
    memcpy(p->data + p->size, bytes.data, bytes.size);
    p->size += bytes.size;
    m->pieces_bytes += bytes.size;
}

const struct mem_piece *memtable_find_piece(const struct memtable *m,
                                            uint64_t id)
{
    return find_piece(m, id);
}

const struct mem_piece *memtable_pieces(const struct memtable *m)
{
    return m->pieces;
}

void memtable_add_naming(struct memtable *m, struct bytes list, int count)
{
    struct mem_naming *n = arena_get(&m->arena, sizeof *n);
    *n = (struct mem_naming){.list = arena_copy(&m->arena, list),
                             .count = count,
                             .next = m->namings};
    m->namings = n;
}

const struct mem_naming *memtable_namings(const struct memtable *m)
{
    return m->namings;
}

void memtable_copy(struct memtable *to, const struct memtable *from)
{
    for (size_t i = 0; i < from->changes_count; i++) {
        memtable_add(to, from->changes[i]->key->key, &from->changes[i]->v);
    }
    for (const struct mem_group *g = from->groups[0]; g != NULL;
         g = g->next[0]) {
        memtable_set_group(to, g->key, &g->g, 0);
    }
    for (const struct mem_lease *l = from->leases[0]; l != NULL;
         l = l->next[0]) {
        memtable_set_lease(to, l->key, &l->l, 0);
    }
    for (const struct mem_piece *p = from->pieces; p != NULL; p = p->next) {
        memtable_add_piece(to, p->id, p->is_list, p->from,
                           (struct bytes){p->data, p->size});
    }
}

const struct mem_key *memtable_from(const struct memtable *m, struct bytes key)
{
    return search_keys(m, prefix_of(key), key, NULL);
}

const struct mem_key *memtable_find(const struct memtable *m, struct bytes key)
{
    return find_by_hash(m, hash_bytes(key, 0), key);
}

/* --- the processor's cache --- */

#define CACHE_LINE 64u
#define VALUE_WARM 512u /* the processor follows longer ones by itself */

static void prefetch(const void *at, size_t size)
{
    const uintptr_t end = (uintptr_t)at + size;
    for (uintptr_t line = (uintptr_t)at & ~(uintptr_t)(CACHE_LINE - 1);
         line < end; line += CACHE_LINE) {
        __builtin_prefetch((const void *)line);
    }
}

void memtable_warm_keys(const struct memtable *m, const struct bytes *keys,
                        size_t count)
{
    uint64_t hashes[MEMTABLE_WARM_MAX];
    must(count <= MEMTABLE_WARM_MAX);
    for (size_t i = 0; i < count; i++) {
        hashes[i] = hash_bytes(keys[i], 0);
        __builtin_prefetch(hmap_bucket(&m->by_hash, hashes[i]));
    }
    for (size_t i = 0; i < count && m->by_hash.count > 0; i++) {
        const struct hmap_node *first = *hmap_bucket(&m->by_hash, hashes[i]);
        if (first != NULL) { /* its key lies behind it */
            prefetch(first, sizeof(struct mem_key) + CACHE_LINE / 2);
        }
    }
    for (size_t i = 0; i < count; i++) {
        const struct hmap_node *node = hmap_first(&m->by_hash, hashes[i]);
        if (node != NULL) {
            prefetch(((const struct mem_key *)node)->newest,
                     sizeof(struct version));
        }
    }
}

const struct mem_key *mem_keys_warm(const struct mem_key *k)
{
    const struct mem_version *at[MEMTABLE_WARM_MAX];
    size_t count = 0;
    for (; k != NULL && count < MEMTABLE_WARM_MAX; k = mem_key_next(k)) {
        at[count++] = k->newest;
        prefetch(k->newest, sizeof *k->newest);
    }
    for (size_t depth = 0; count > 0 && depth < MEMTABLE_WARM_MAX; depth++) {
        size_t left = 0;
        for (size_t i = 0; i < count; i++) {
            const struct bytes value = at[i]->v.value;
            prefetch(value.data,
                     value.size < VALUE_WARM ? value.size : VALUE_WARM);
            if (at[i]->older != NULL) {
                prefetch(at[i]->older, sizeof *at[i]);
                at[left++] = at[i]->older;
            }
        }
        count = left;
    }
    return k;
}

void memtable_warm_changes(const struct memtable *m, size_t i)
{
    if (i + MEMTABLE_WARM_MAX < m->changes_count) {
        prefetch(m->changes[i + MEMTABLE_WARM_MAX], sizeof(struct mem_version));
        prefetch(m->changes[i + MEMTABLE_WARM_MAX / 2]->key,
                 sizeof(struct mem_key) + CACHE_LINE / 2);
    }
}

/* --- reading --- */

const struct mem_version *mem_key_at(const struct mem_key *k, int64_t revision)
{
    const struct mem_version *mv = k->newest;
    while (mv != NULL && mv->v.mod_revision > revision) {
        mv = mv->older;
    }
    return mv;
}

const struct mem_group *memtable_groups_from(const struct memtable *m,
                                             struct bytes key)
{
    return search_groups(m, prefix_of(key), key, NULL);
}

const struct group *memtable_find_group(const struct memtable *m,
                                        struct bytes key, int64_t revision)
{
    const struct mem_group *found = memtable_groups_from(m, key);
    return found != NULL && bytes_equal(found->key, key)
               ? mem_group_at(found, revision)
               : NULL;
}

const struct mem_lease *memtable_leases_from(const struct memtable *m,
                                             struct bytes key)
{
    return search_leases(m, prefix_of(key), key, NULL);
}

const struct lease_row *memtable_find_lease(const struct memtable *m,
                                            struct bytes key, int64_t revision)
{
    const struct mem_lease *found = memtable_leases_from(m, key);
    return found != NULL && bytes_equal(found->key, key)
               ? mem_lease_at(found, revision)
               : NULL;
}

size_t memtable_changes_count(const struct memtable *m)
{
    return m->changes_count;
}

const struct mem_version *memtable_change(const struct memtable *m, size_t i)
{
    must(i < m->changes_count);
    return m->changes[i];
}

size_t memtable_changes_from(const struct memtable *m, int64_t revision)
{
    /* Mostly the newest are wanted: from the end, in steps that double. */
    size_t low = m->changes_count;
    size_t high = low;
    for (size_t step = 1;
         low > 0 && m->changes[low - 1]->v.mod_revision >= revision;
         step *= 2) {
        high = low - 1;
        low = low > step ? low - step : 0;
    }
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (m->changes[middle]->v.mod_revision < revision) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

size_t memtable_keys(const struct memtable *m)
{
    return m->by_hash.count;
}

uint64_t memtable_rewritten_bytes(const struct memtable *m)
{
    return m->rewritten_bytes;
}

uint64_t memtable_bytes(const struct memtable *m)
{
    return m->arena.size_bytes - m->arena.left + m->keys_arena.size_bytes -
           m->keys_arena.left + m->pieces_bytes +
           m->changes_count * sizeof *m->changes +
           m->by_hash.buckets_count * sizeof m->by_hash.buckets[0];
}
