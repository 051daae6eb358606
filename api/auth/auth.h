/* Who calls: from the metadata of a call to the user that it names.
 *
 * A token is shown with each call.  Simple ones are known to every member by
 * their digest as soon as it has applied the login (lib/kv/auth.h); their text
 * ends in the index of that, so that a member which is behind waits for it.
 * JWTs say themselves who it is, and are signed; those that were verified are
 * remembered.  Without a token the common name of the client's certificate
 * counts. */
#ifndef API_AUTH_AUTH_H
#define API_AUTH_AUTH_H

#include "lib/base/buf.h"
#include "lib/kv/auth.h"
#include "lib/net/grpc/grpc.h"

struct api;
struct api_call;
struct api_method;
struct api_session;

/* Zeroed: nobody.  Valid until it is asked for again, or dropped. */
struct api_identity {
    struct kv_caller caller;
    struct api_session *session; /* holds the name; NULL: there is none */
};

/* Who it is now.  While authentication is off: nobody. */
void api_identify(struct api *a, const struct grpc_call *grpc,
                  struct api_identity *i);
void api_identity_drop(struct api_identity *i);
bool api_identity_is_certificate(const struct api_identity *i);

/* Messages of a call whose token is not known here yet: the member that gave it
 * is ahead of this one.  Zeroed: there are none. */
struct api_early {
    struct list link;
    size_t *held; /* by all calls */
    struct grpc_call *grpc;
    void (*take)(struct grpc_call *grpc, struct bytes message);
    struct buf messages;
    int64_t since_ns;
    bool *gone; /* while they are taken */
};
/* True: the message is kept, and take() gets it when it is time. */
bool api_early_keep(struct api *a, struct api_early *e, struct grpc_call *grpc,
                    struct bytes message,
                    void (*take)(struct grpc_call *grpc, struct bytes message));
/* The call is over. */
void api_early_drop(struct api_early *e);

/* Who may call a method at all while authentication is on. */
enum api_access {
    API_ACCESS_NOBODY, /* what is not said is refused */
    API_ACCESS_ALL,
    API_ACCESS_CHECKED, /* who carries it out checks the caller, for each key */
    API_ACCESS_CONFIRMED, /* the same, after a read barrier */
    API_ACCESS_USER,      /* by this member's own state */
    API_ACCESS_ROOT,      /* after a read barrier */
    /* The same, but a certificate needs no barrier: the method acts on this
     * member alone, and operators need it when the quorum is lost. */
    API_ACCESS_ROOT_LOCAL
};
/* False: the call has been refused. */
bool api_auth_admit(struct api_call *c);
/* For an admitted call: it may run only after a read barrier, and after it has
 * been admitted again by the state of that moment. */
bool api_auth_needs_barrier(const struct api_call *c);

/* False: the stream has been refused. */
bool api_auth_admit_stream(struct api_method *m, struct grpc_call *grpc);
/* Whether the keys may be read by who calls; ST_OK without users. */
enum status api_auth_may_read(struct api *a, const struct api_identity *i,
                              const struct kv_keys *keys) MUST_USE;
/* The same for a stream that is open: by the present roles, and ST_AUTH_TOKEN
 * once its token is revoked.  A token that only expires ends no stream. */
enum status api_auth_may_continue(struct api *a, struct api_identity *i,
                                  const struct kv_keys *keys) MUST_USE;

uint64_t api_auth_revision(const struct api *a); /* 0 without users */

void api_auth_free(struct api *a);

/* --- jwt.c --- */

struct jwt;

struct jwt_claims {
    struct bytes user;
    uint64_t revision;
    int64_t until_s; /* Unix time */
};

/* options: what follows "jwt," in --auth-token: sign-method=RS256,priv-key=…,
 * pub-key=…,ttl=10m.
 *   ST_INVALID, and what reading the files gives */
enum status jwt_new(const char *options, struct jwt **ret,
                    struct fault *reterr) MUST_USE;
void jwt_free(struct jwt *j); /* NULL is fine */
/* A token for ttl from then on.  ST_UNSUPPORTED: there is only a public key. */
enum status jwt_sign(const struct jwt *j, struct bytes user, uint64_t revision,
                     int64_t now_s, struct buf *to) MUST_USE;
/* False: not one of ours, or not valid any more.  The user's name is in *name.
 */
bool jwt_verify(const struct jwt *j, struct bytes token, int64_t now_s,
                struct buf *name, struct jwt_claims *ret);

#endif
