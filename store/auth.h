/* Users, roles and permissions in the replicated state (lib/kv/auth.h has what
 * they mean), and the checks of what callers ask for.
 *
 * They change by commands in the log alone, are one of the small records that
 * travel with the applied index, and move no revision of keys.
 *
 * While authentication is on, a command says in whose name it is made
 * (store_encode_caller()), and is checked again when it is applied: what was
 * allowed when it was proposed may not be any more.  One that does not say so
 * was proposed by a member that did not know yet: it does nothing, and its
 * outcome is ST_AUTH_OLD_REVISION.  What leaders decide alone needs no name.
 */
#ifndef STORE_AUTH_H
#define STORE_AUTH_H

#include "lib/kv/auth.h"
#include "store/store.h"

bool store_auth_enabled(const struct store *s);
bool store_has_users(const struct store *s);
void store_auth_facts(const struct store *s, struct bytes user,
                      struct auth_facts *ret);
/* Whether the caller's user has had a new password since the caller was
 * identified.  No part of applying a command: members of 0.2.0 do not ask. */
bool store_auth_is_revoked(const struct store *s,
                           const struct kv_caller *caller);
/* The bcrypt hash to check a password against, borrowed until the next apply.
 *   ST_AUTH_NOT_ENABLED
 *   ST_AUTH_FAILED  no such user
 *   ST_NO_PASSWORD  he is known by his certificate alone */
enum status store_auth_secret(const struct store *s, struct bytes user,
                              struct bytes *ret) MUST_USE;

enum store_trust {
    STORE_TRUST_NONE,   /* no such user */
    STORE_TRUST_READER, /* a user without any write permission */
    STORE_TRUST_WRITER,
    STORE_TRUST_FULL /* root, the member itself, or authentication is off */
};
enum store_trust store_trust(const struct store *s,
                             const struct kv_caller *caller);

/* Whether the record `auth` could be this. */
bool store_auth_is_valid(struct bytes record);

/* Comes before the command's own bytes. NULL: the member itself. */
void store_encode_caller(const struct kv_caller *caller, struct buf *to);
/* A change, or a login.  spec->secret is a hash here.  `checked` is the
 * revision (auth_facts.revision) at which a login's password was right: at any
 * other its outcome is ST_AUTH_OLD_REVISION. */
void store_encode_auth(const struct store_stamp *stamp,
                       const struct auth_spec *spec, uint64_t checked,
                       struct buf *to);

/* What changes nothing: STATUS, …_GET, …_LIST, for that caller. */
enum status store_auth_ask(const struct store *s, const struct auth_spec *spec,
                           const struct kv_caller *caller,
                           struct store_results *r,
                           struct auth_result *ret) MUST_USE;

/* --- whether the caller may; ST_OK for the process itself (NULL) and while
 * authentication is off.  Else ST_USER_EMPTY, ST_AUTH_OLD_REVISION, ST_DENIED;
 * those that read leases: ST_CORRUPT, ST_IO too.  These functions use the rules
 * of STORE_GUARDS_FORMAT even while the log is applied by older ones --- */

enum status store_allows(const struct store *s, const struct kv_caller *caller,
                         enum auth_access access,
                         const struct kv_keys *keys) MUST_USE;
/* All that any branch could do, at every depth. */
enum status store_allows_txn(const struct store *s,
                             const struct kv_caller *caller,
                             const struct kv_txn_spec *txn) MUST_USE;
/* That to every key attached to the lease. */
enum status store_allows_lease(const struct store *s,
                               const struct kv_caller *caller,
                               enum auth_access access, int64_t id) MUST_USE;
/* Being a user at all; having the role root (ST_USER_NOT_FOUND). */
enum status store_allows_user(const struct store *s,
                              const struct kv_caller *caller) MUST_USE;
enum status store_allows_root(const struct store *s,
                              const struct kv_caller *caller) MUST_USE;
/* A change of users, roles, or of authentication itself. */
enum status store_allows_auth(const struct store *s,
                              const struct kv_caller *caller,
                              const struct auth_spec *spec) MUST_USE;

#endif
