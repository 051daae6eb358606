/* The steps of `keelfs init` that `keelfs restore` shares. Failures end the
 * process. */
#ifndef CMD_SETUP_INIT_H
#define CMD_SETUP_INIT_H

#include "cmd/setup/provision.h"

#define TOKENS_MAX 16

#define INIT_FLAGS                                                             \
    PROVISION_FLAGS,                                                           \
        {"tokens", 0, CTL_COUNT, "2",                                          \
         "Print this many tokens for 'keelfs join'; each member that you add " \
         "needs one token"},                                                   \
        {"ttl", 0, CTL_TIME, "24h",                                            \
         "Make the join tokens expire after this duration"},                   \
    {                                                                          \
        "cert-lifetime", 0, CTL_TIME, "2160h",                                 \
            "Set how long each machine's TLS certificate is valid; machines "  \
            "renew their certificates automatically"                           \
    }

void init_check_flags(const struct args *a);
/* Writes the files of a cluster's first member, whose private key is `key`. */
void init_install(const struct provision *i, struct bytes key,
                  const struct pki_ca *ca, int64_t lifetime_s);
/* Makes a member's join token, which the server registers when it starts. */
void init_make_token(const struct machine *m, int64_t ttl_s, struct buf *ret);
void init_print_tokens(const struct machine *m, const struct args *a);

#endif
