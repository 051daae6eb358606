/* The record of the quotas (store/FORMAT.md), and what counts towards them. */
#ifndef STORE_QUOTA_TABLE_H
#define STORE_QUOTA_TABLE_H

#include "lib/base/omap.h"
#include "store/internal.h"
#include "store/quota/quota.h"

/* A view of the record, which is searched in place. It is valid until the
 * record is replaced. A malformed record yields arbitrary quotas. */
struct quota_table {
    struct bytes record;
    size_t count;
};

struct quota_table quota_table_of(struct bytes record);
struct quota_table quota_table(const struct store *s);
struct kv_quota quota_table_at(const struct quota_table *t, size_t i);
/* Returns the position of the quota that covers the key, or t->count. */
size_t quota_table_find(const struct quota_table *t, struct bytes key);
/* Whether a quota covers any key that begins with `prefix`. */
bool quota_table_overlaps(const struct quota_table *t, struct bytes prefix);
/* Adds or replaces the quota or, if its limit is 0, removes it. */
enum status quota_table_set(struct store *s, const struct kv_quota *quota,
                            struct fault *reterr) MUST_USE;

/* The part of an attribute record that counts towards a quota. */
uint64_t quota_attrs_charge(struct bytes attrs);
static inline uint64_t quota_charge(struct bytes key, const struct version *v)
{
    return key.size + v->value_size + quota_attrs_charge(v->attrs);
}

/* By how much one command changes the usage of each quota. */
struct quota_growth {
    struct quota_table table;
    struct arena *arena;
    struct omap by_prefix;
};
/* Does nothing if no quota covers the key. */
void quota_growth_add(struct quota_growth *g, struct bytes key, int64_t bytes);
/* Whether every quota that grows stays within its limit. */
bool quota_growth_fits(const struct quota_growth *g);
/* Adds the growth to the usage in the store's record. */
void quota_growth_commit(const struct quota_growth *g, struct store *s);

#endif
