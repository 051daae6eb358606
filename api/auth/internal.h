/* State shared by the files in api/auth. */
#ifndef API_AUTH_INTERNAL_H
#define API_AUTH_INTERNAL_H

#include "api/internal.h"
#include "lib/base/hmap.h"

struct api_auth {
    struct auth *auth;
    struct auth_listener listener;
    const struct jwt *jwt; /* NULL if simple tokens are used */
    int64_t ttl_ns;        /* TTL of simple tokens */
    const char *reserved;  /* prefix of user names reserved for keelfs */
    struct hmap sessions;  /* by the token's digest */
    struct list by_use;
    bool legacy_auth;
    int64_t advice_ns; /* the earliest time to name that setting again */
    /* The calls that wait for their login to be applied (struct api_early). */
    struct list early;
    size_t early_size; /* total size of the messages in `early` */
    struct loop_timer *retry_timer;
    bool has_signed_out; /* the watchers must be checked */
};

/* A sign-out is replicated as a login whose token is the digest and a zero
 * byte. */
#define SIGN_OUT_SIZE 33

/* Returns false unless the caller has a simple token. */
bool api_identity_sign_out(const struct api_identity *i,
                           uint8_t ret[SIGN_OUT_SIZE]);
int64_t api_auth_now_s(void);
void api_auth_digest(struct bytes token, uint8_t ret[32]);

/* The token in the call's metadata; empty if there is none. */
struct bytes api_token_of(const struct grpc_call *grpc);

#endif
