/* Users and roles in memory: what the record `auth` says, read once. */
#ifndef STORE_AUTH_STATE_H
#define STORE_AUTH_STATE_H

#include "lib/base/arena.h"
#include "store/auth.h"

#define AUTH_ROOT "root" /* the user, and the role that may do everything */

/* Keys from `from` on, up to and without `to`; no upper bound when open. */
struct auth_span {
    struct bytes from, to;
    bool open;
};

/* In order, apart from each other: what touches is one. */
struct auth_spans {
    const struct auth_span *list;
    size_t count;
};

struct auth_rights {
    struct auth_spans read, write;
};

struct auth_user {
    struct bytes name;
    struct bytes secret; /* a bcrypt hash; empty: there is none */
    bool no_password;
    uint64_t since;            /* as of the last change of its password */
    const struct bytes *roles; /* in order */
    size_t roles_count;
    const struct auth_rights *rights; /* NULL: not needed yet */
};

struct auth_role {
    struct bytes name;
    const struct auth_permission *permissions; /* by key, then by end */
    size_t permissions_count;
};

struct auth_state {
    struct arena arena; /* everything below is in it */
    bool enabled;
    uint64_t revision; /* from 1 on */
    uint64_t ended;    /* the revision that ended authentication last */
    struct auth_user *users;
    size_t users_count;
    const struct auth_role *roles;
    size_t roles_count;
};

/* Reads a record; an empty one is that of a new cluster.  False: nobody writes
 * such a one.  *ret is to be freed in any case. */
bool auth_state_read(struct bytes record, struct auth_state *ret);
void auth_state_write(const struct auth_state *a, struct buf *to);
void auth_state_free(struct auth_state *a); /* NULL is fine */

/* The place of the name, or where it belongs; *ret_found says which. */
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

/* --- of a store --- */

struct command;

/* Takes over what the store's record says; ST_CORRUPT when it is none. */
enum status auth_load(struct store *s, struct fault *reterr) MUST_USE;
/* Whether the command may do what it wants; see store_allows_txn(). */
enum status auth_check_command(const struct store *s,
                               const struct command *c) MUST_USE;
enum status auth_apply(struct store *s, const struct command *c,
                       struct store_outcome *ret,
                       struct fault *reterr) MUST_USE;

#endif
