/* Users and roles in memory: the decoded form of the `auth` record. */
#ifndef STORE_AUTH_STATE_H
#define STORE_AUTH_STATE_H

#include "lib/base/arena.h"
#include "store/auth.h"

#define AUTH_ROOT "root" /* the superuser's name and role */

/* The key range [from, to). If `open` is set, it has no upper bound. */
struct auth_span {
    struct bytes from, to;
    bool open;
};

/* Sorted ranges. Ranges that overlap or touch have been merged. */
struct auth_spans {
    const struct auth_span *list;
    size_t count;
};

struct auth_rights {
    struct auth_spans read, write;
};

struct auth_user {
    struct bytes name;
    struct bytes secret; /* a bcrypt hash, or empty */
    bool no_password;
    uint64_t since;            /* auth revision of the last password change */
    const struct bytes *roles; /* sorted */
    size_t roles_count;
    const struct auth_rights *rights; /* computed on first use */
};

struct auth_role {
    struct bytes name;
    /* Sorted by key, then by range end. */
    const struct auth_permission *permissions;
    size_t permissions_count;
};

struct auth_state {
    struct arena arena; /* owns the memory that the fields below point to */
    bool enabled;
    uint64_t revision; /* the auth revision; starts at 1 */
    uint64_t ended;    /* auth revision of the last AUTH_DISABLE */
    struct auth_user *users;
    size_t users_count;
    const struct auth_role *roles;
    size_t roles_count;
};

/* Decodes an `auth` record; an empty record yields the state of a new cluster.
 * Returns false if the record is malformed. The caller frees *ret in either
 * case. */
bool auth_state_read(struct bytes record, struct auth_state *ret);
void auth_state_write(const struct auth_state *a, struct buf *to);
void auth_state_free(struct auth_state *a); /* accepts NULL */

/* These search a sorted array and return the index of `name` or, if *ret_found
 * is false, the index at which to insert it. */
size_t auth_find_user(const struct auth_state *a, struct bytes name,
                      bool *ret_found);
size_t auth_find_role(const struct auth_state *a, struct bytes name,
                      bool *ret_found);
size_t auth_find_name(const struct bytes *list, size_t count, struct bytes name,
                      bool *ret_found);
bool auth_has_role(const struct auth_user *u, struct bytes role);
static inline bool auth_is_root(const struct auth_user *u)
{
    return auth_has_role(u, bytes_of(AUTH_ROOT));
}

/* --- functions that only the store calls --- */

struct command;

/* Loads s->auth from the store's `auth` record. Returns ST_CORRUPT if the
 * record is malformed. */
enum status auth_load(struct store *s, struct fault *reterr) MUST_USE;
/* Authorizes a command that is being applied; see store_allows_txn(). */
enum status auth_check_command(const struct store *s,
                               const struct command *c) MUST_USE;
enum status auth_apply(struct store *s, const struct command *c,
                       struct store_outcome *ret,
                       struct fault *reterr) MUST_USE;

#endif
