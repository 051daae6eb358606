/* The hash map and the hashes. */

#include "lib/base/hmap.h"

#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/must.h"

#define HMAP_BUCKETS_MIN 16
#define HMAP_AHEAD       8 /* buckets whose nodes are fetched before a split */

void hmap_fini(struct hmap *m)
{
    free(m->buckets);
    *m = (struct hmap){0};
}

/* The greatest power of two that is not above n. */
static size_t power_below(size_t n)
{
    return (size_t)1 << (63 - __builtin_clzll(n));
}

/* Linear hashing: the buckets up to the last power of two were split one by one
 * as far as there are buckets behind that. */
static size_t bucket_of(const struct hmap *m, uint64_t hash)
{
    const size_t half = power_below(m->buckets_count);
    const size_t bucket = (size_t)hash & (2 * half - 1);
    return bucket < m->buckets_count ? bucket : bucket - half;
}

static void link_node(struct hmap *m, struct hmap_node *node)
{
    const size_t bucket = bucket_of(m, node->hash);
    node->next = m->buckets[bucket];
    m->buckets[bucket] = node;
}

/* One bucket more, so that no insertion takes long.  A node stays in its bucket
 * or moves behind the old end, so that what was empty at the beginning still
 * is. */
static void grow(struct hmap *m)
{
    const size_t count = m->buckets_count;
    if (count == 0) {
        m->buckets = xcalloc(HMAP_BUCKETS_MIN, sizeof(struct hmap_node *));
        m->buckets_count = HMAP_BUCKETS_MIN;
        return;
    }
    const size_t half = power_below(count);
    if (count == half) {
        struct hmap_node **more =
            xmalloc(2 * half * sizeof(struct hmap_node *));
        memcpy(more, m->buckets, half * sizeof(struct hmap_node *));
        free(m->buckets);
        m->buckets = more;
    }
    if (count - half + HMAP_AHEAD < half) {
        struct hmap_node *const *next = &m->buckets[count - half];
        __builtin_prefetch(next[HMAP_AHEAD]);
        if (next[HMAP_AHEAD / 2] != NULL) {
            __builtin_prefetch(next[HMAP_AHEAD / 2]->next);
        }
    }
    struct hmap_node *node = m->buckets[count - half];
    m->buckets[count - half] = NULL;
    m->buckets[count] = NULL;
    m->buckets_count++;
    while (node != NULL) {
        struct hmap_node *next = node->next;
        link_node(m, node);
        node = next;
    }
}

void hmap_insert(struct hmap *m, struct hmap_node *node, uint64_t hash)
{
    if (m->count >= m->buckets_count) {
        grow(m);
    }
    node->hash = hash;
    link_node(m, node);
    m->count++;
    if (bucket_of(m, hash) < m->emptied) {
        m->emptied = bucket_of(m, hash);
    }
}

void hmap_remove(struct hmap *m, struct hmap_node *node)
{
    must(m->count > 0);
    struct hmap_node **at = &m->buckets[bucket_of(m, node->hash)];
    while (*at != node) {
        must(*at != NULL); /* the node is inside */
        at = &(*at)->next;
    }
    *at = node->next;
    node->next = NULL;
    m->count--;
}

/* `node` itself or the first one behind it with this hash. */
static struct hmap_node *with_hash(struct hmap_node *node, uint64_t hash)
{
    while (node != NULL && node->hash != hash) {
        node = node->next;
    }
    return node;
}

struct hmap_node *hmap_first(const struct hmap *m, uint64_t hash)
{
    if (m->count == 0) {
        return NULL;
    }
    return with_hash(m->buckets[bucket_of(m, hash)], hash);
}

struct hmap_node *const *hmap_bucket(const struct hmap *m, uint64_t hash)
{
    return m->count == 0 ? NULL : &m->buckets[bucket_of(m, hash)];
}

struct hmap_node *hmap_next(const struct hmap_node *node)
{
    return with_hash(node->next, node->hash);
}

struct hmap_node *hmap_any(struct hmap *m)
{
    if (m->count == 0) {
        return NULL;
    }
    while (m->buckets[m->emptied] == NULL) {
        m->emptied++;
        must(m->emptied < m->buckets_count);
    }
    return m->buckets[m->emptied];
}

/* The finalizer of splitmix64 (Vigna): every input bit reaches every output
 * bit, and no two inputs meet. */
uint64_t hash_u64(uint64_t value)
{
    value += 0x9E3779B97F4A7C15U;
    value = (value ^ (value >> 30)) * 0xBF58476D1CE4E5B9U;
    value = (value ^ (value >> 27)) * 0x94D049BB133111EBU;
    return value ^ (value >> 31);
}

uint64_t hash_bytes(struct bytes b, uint64_t seed)
{
    uint64_t state = hash_u64(hash_u64(seed) ^ b.size);
    while (b.size >= 8) {
        state = hash_u64(state ^ get_u64(b.data));
        b = bytes_after(b, 8);
    }
    if (b.size > 0) {
        uint8_t rest[8] = {0};
        memcpy(rest, b.data, b.size);
        state = hash_u64(state ^ get_u64(rest));
    }
    return state;
}
