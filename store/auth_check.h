/* What auth_check.c and auth_locks.c share. */
#ifndef STORE_AUTH_CHECK_H
#define STORE_AUTH_CHECK_H

#include "store/auth_state.h"

enum auth_rules {
    AUTH_RULES_RELEASED, /* for a log from before STORE_GUARDS_FORMAT */
    AUTH_RULES_GUARDED
};

/* A caller that has been identified, for all that one request does. */
struct checked {
    struct auth_state *state;
    struct auth_user *user; /* NULL: everything is allowed */
    enum auth_rules rules;
};

/* --- auth_check.c: by the user's roles alone --- */

enum status auth_allows_keys(const struct checked *c, enum auth_access access,
                             const struct kv_keys *keys) MUST_USE;
static inline MUST_USE enum status auth_allows_key(const struct checked *c,
                                                   enum auth_access access,
                                                   struct bytes key)
{
    return auth_allows_keys(c, access, &(struct kv_keys){.key = key});
}
bool auth_is_read_only(const struct checked *c);

/* --- auth_locks.c --- */

/* As store_allows_lease(). */
enum status auth_allows_lease(const struct store *s, const struct checked *c,
                              enum auth_access access, int64_t id) MUST_USE;

/* The following are for keys that the user's roles do not cover. */

/* Includes the check of the put's lease. */
enum status auth_allows_lock_put(const struct store *s, const struct checked *c,
                                 const struct kv_put *p) MUST_USE;
/* Whether the user may compare or delete the record. */
enum status auth_allows_lock(const struct store *s, const struct checked *c,
                             struct bytes key) MUST_USE;
enum status auth_allows_lock_compare(const struct store *s,
                                     const struct checked *c,
                                     const struct kv_txn_spec *txn,
                                     const struct kv_keys *keys) MUST_USE;

#endif
