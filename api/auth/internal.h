/* What the files about users share. */
#ifndef API_AUTH_INTERNAL_H
#define API_AUTH_INTERNAL_H

#include "api/internal.h"
#include "lib/base/hmap.h"

struct api_auth {
    struct auth *auth;
    struct auth_listener listener;
    const struct jwt *jwt; /* NULL: simple tokens */
    int64_t ttl_ns;        /* of simple ones */
    const char *reserved;  /* api_auth_options */
    struct hmap sessions;  /* by the token's digest */
    struct list by_use;
    struct list early; /* struct api_early */
    size_t early_size; /* of their messages */
    struct loop_timer *retry_timer;
};

int64_t api_auth_now_s(void);
void api_auth_digest(struct bytes token, uint8_t ret[32]);

#endif
