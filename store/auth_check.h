/* Declarations that auth_check.c and auth_locks.c share. */
#ifndef STORE_AUTH_CHECK_H
#define STORE_AUTH_CHECK_H

#include "store/auth_state.h"

enum auth_rules {
    /* The rules for entries in data formats before STORE_GUARDS_FORMAT. */
    AUTH_RULES_RELEASED,
    AUTH_RULES_GUARDED
};

/* An authenticated caller, used for all checks of one request. */
struct auth_context {
    struct auth_state *state;
    struct auth_user *user; /* NULL: everything is allowed */
    enum auth_rules rules;
};

/* --- auth_check.c: checks that use only the user's roles --- */

enum status auth_allows_keys(const struct auth_context *c,
                             enum auth_access access,
                             const struct kv_keys *keys) MUST_USE;
static inline MUST_USE enum status auth_allows_key(const struct auth_context *c,
                                                   enum auth_access access,
                                                   struct bytes key)
{
    return auth_allows_keys(c, access, &(struct kv_keys){.key = key});
}
/* Returns the range around `key` in which c->user has `access`, or NULL.
 * `access` is AUTH_READ or AUTH_WRITE. */
const struct auth_span *auth_span_around(const struct auth_context *c,
                                         enum auth_access access,
                                         struct bytes key);
bool auth_is_read_only(const struct auth_context *c);
/* The keys that the user, who must exist, may write. */
const struct auth_spans *auth_writable(const struct store *s,
                                       struct bytes user);

/* --- auth_locks.c --- */

/* Checks that the user has `access` to every key attached to the lease. */
enum status auth_allows_lease(const struct store *s,
                              const struct auth_context *c,
                              enum auth_access access, int64_t id) MUST_USE;

/* The functions below authorize access to lock records whose keys the user's
 * roles do not cover. */

/* Whether the user may put the lock record. Also checks the put's lease. */
enum status auth_allows_lock_put(const struct store *s,
                                 const struct auth_context *c,
                                 const struct kv_put *p) MUST_USE;
/* Whether the user may compare or delete the lock record at `key`. */
enum status auth_allows_lock(const struct store *s,
                             const struct auth_context *c,
                             struct bytes key) MUST_USE;
enum status auth_allows_lock_compare(const struct store *s,
                                     const struct auth_context *c,
                                     const struct kv_txn_spec *txn,
                                     const struct kv_keys *keys) MUST_USE;

/* Returns the ranges of keys that the user may write now. */
const struct auth_spans *auth_writable_spans(const struct store *s,
                                             struct bytes name);

#endif
