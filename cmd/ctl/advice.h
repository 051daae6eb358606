/* Says in plain words why a request failed, and what the user can do. */
#ifndef CMD_CTL_ADVICE_H
#define CMD_CTL_ADVICE_H

#include "lib/base/status.h"

struct client;

/* Each text is a clause without a final period, or "" if nothing is known. */
struct advice {
    char cause[512], fix[256];
};

/* Where a command's endpoints come from. */
enum endpoint_source {
    ENDPOINTS_TYPED,
    ENDPOINTS_OF_DESTINATION, /* the argument of `make-mirror` */
    ENDPOINTS_FROM_VARIABLE,
    ENDPOINTS_FROM_MACHINE, /* the settings that `init` or `join` wrote */
    ENDPOINTS_DEFAULT
};

enum machine_credentials {
    CREDENTIALS_NONE, /* the machine has none, or the user gave others */
    CREDENTIALS_READABLE,
    CREDENTIALS_UNREADABLE
};

struct advice_context {
    enum endpoint_source endpoints;
    enum machine_credentials credentials;
    bool has_systemd;
};
/* Describes the running command; cmd/local/client_defaults.c sets it. */
extern struct advice_context advice_context;

/* Whether the command uses the default endpoint only because its user cannot
 * read this machine's settings. */
bool advice_lacks_root(const struct advice_context *context);

/* Whether the endpoint in `why` has a port that members use by default for
 * something other than clients. */
bool advice_is_peer_port(const struct advice_context *context, const char *why);

/* Explains a connection that failed or was lost. `why` is "ENDPOINT: REASON".
 */
struct advice advice_for_connection(const struct advice_context *context,
                                    const char *why);
/* Explains a request of client/client.h that has failed with `st`. Returns no
 * advice if the cluster has refused it. */
struct advice advice_for_client(struct client *c, enum status st);
struct advice advice_for_status(enum status st);
/* Explains the error of etcd or of a system call that the message quotes. */
struct advice advice_for_message(const char *message);

#endif
