/* The asynchronous interface to users, roles and permissions: who may do what,
 * beside lib/kv/kv.h, which is what they do.
 *
 * Names, rules and errors are etcd v3's.  While authentication is off everybody
 * may do everything.  While it is on, each request is checked for its caller
 * (struct kv_caller) where it is carried out: a request without one is the
 * process's own, one whose caller has no name is refused.
 *
 * The rules of lib/kv/kv.h hold: the caller owns the request until `done`,
 * which comes exactly once, on the loop, never from inside the submission;
 * results are borrowed until `done` returns.
 */
#ifndef LIB_KV_AUTH_H
#define LIB_KV_AUTH_H

#include "lib/kv/kv.h"

enum auth_access { AUTH_READ, AUTH_WRITE, AUTH_READWRITE };

struct auth_permission {
    enum auth_access access;
    struct kv_keys keys;
};

enum auth_op {
    AUTH_ENABLE, /* ST_NO_ROOT_USER, ST_NO_ROOT_ROLE */
    AUTH_DISABLE,
    AUTH_USER_ADD,      /* user, secret or no_password; ST_USER_EXISTS */
    AUTH_USER_DELETE,   /* user */
    AUTH_USER_PASSWORD, /* user, secret */
    AUTH_USER_GRANT,    /* user, role */
    AUTH_USER_REVOKE,   /* user, role; ST_ROLE_NOT_GRANTED */
    AUTH_ROLE_ADD,      /* role; ST_ROLE_EXISTS */
    AUTH_ROLE_DELETE,   /* role */
    AUTH_ROLE_GRANT,    /* role, permission: in place of an equal range's */
    AUTH_ROLE_REVOKE,   /* role, permission.keys; ST_PERMISSION_NOT_GRANTED */
    /* user, secret, token: the password is right, and every member is told that
     * who shows that token is this user.  ST_AUTH_FAILED, ST_AUTH_NOT_ENABLED
     */
    AUTH_LOGIN,

    /* These change nothing. */
    AUTH_STATUS,
    AUTH_USER_GET,  /* user: its roles */
    AUTH_USER_LIST, /* names */
    AUTH_ROLE_GET,  /* role: its permissions */
    AUTH_ROLE_LIST  /* names */
};
#define AUTH_OPS_COUNT (AUTH_ROLE_LIST + 1)

/* Only what the operation names counts. */
struct auth_spec {
    enum auth_op op;
    struct bytes user, role;
    struct bytes secret; /* a password; it is kept only as its bcrypt hash */
    bool is_hashed;      /* secret is that hash already */
    bool no_password;    /* known by its certificate alone */
    struct bytes token;  /* a digest: tokens themselves are told to nobody */
    struct auth_permission permission;
};

struct auth_result {
    bool enabled;      /* STATUS */
    uint64_t revision; /* STATUS, LOGIN: counts changes of users and roles */
    uint64_t index;    /* LOGIN: who has applied so much knows the token */
    const struct bytes *names; /* in order */
    size_t names_count;
    const struct auth_permission *permissions; /* by key */
    size_t permissions_count;
};

struct auth_call {
    struct kv_call call;
    struct auth_spec spec;
    struct auth_result result; /* when status is ST_OK */
};

/* What is known here of a user, without waiting. */
struct auth_facts {
    bool enabled;
    uint64_t revision;
    uint64_t applied; /* index of the last log entry in the state */
    bool is_known;    /* the user */
    bool is_root;     /* has the role root */
    /* The revision that made the user what a password was checked against: it
     * rises with each new password and each end of authentication, and what was
     * proved before counts no more. */
    uint64_t since;
    struct bytes secret; /* as stored; borrowed until the loop continues */
};

struct auth;

/* Told of each login as it is applied, whoever asked for it.  Bytes are
 * borrowed. */
struct auth_listener {
    struct list link; /* private */
    void (*on_login)(struct auth_listener *l, struct bytes user,
                     struct bytes token);
};

struct auth_ops {
    void (*submit)(struct auth *a, struct auth_call *call);
    void (*cancel)(struct auth *a, struct auth_call *call);
    void (*facts)(struct auth *a, struct bytes user, struct auth_facts *ret);
    enum status (*allows)(struct auth *a, const struct kv_caller *caller,
                          enum auth_access access, const struct kv_keys *keys);
    void (*listen)(struct auth *a, struct auth_listener *l);
};

struct auth {
    const struct auth_ops *ops;
};

static inline void auth_submit(struct auth *a, struct auth_call *call)
{
    a->ops->submit(a, call);
}

/* As kv_cancel(). */
static inline void auth_cancel(struct auth *a, struct auth_call *call)
{
    a->ops->cancel(a, call);
}

static inline void auth_facts(struct auth *a, struct bytes user,
                              struct auth_facts *ret)
{
    a->ops->facts(a, user, ret);
}

/* Whether the caller may do that to every key of the range now: ST_OK,
 * ST_DENIED, ST_USER_EMPTY, ST_AUTH_OLD_REVISION.  For watches; requests are
 * checked by who carries them out. */
static inline enum status auth_allows(struct auth *a,
                                      const struct kv_caller *caller,
                                      enum auth_access access,
                                      const struct kv_keys *keys)
{
    return a->ops->allows(a, caller, access, keys);
}

/* Until list_remove(&l->link). */
static inline void auth_listen(struct auth *a, struct auth_listener *l)
{
    a->ops->listen(a, l);
}

#endif
