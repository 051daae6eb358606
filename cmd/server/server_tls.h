/* Certificates of a server: what clients and other members meet at its ports,
 * and what it shows when it connects to the others. */
#ifndef CMD_SERVER_SERVER_TLS_H
#define CMD_SERVER_SERVER_TLS_H

#include "cmd/flags/flags.h"
#include "cmd/server/expiry.h"
#include "lib/net/tls/tls.h"

struct server_options;

/* Of the flags; texts are borrowed from them. */
struct server_tls_options {
    struct tls_options clients;
    struct tls_options peers;     /* at this member's port */
    struct tls_options connected; /* at theirs */
    struct tls_options asking;    /* at their client ports */
    bool clients_auto, peers_auto;
    int64_t self_signed_days;
    bool any_peer_address; /* --peer-skip-client-san-verification */
};

/* ST_INVALID: a contradiction, or a URL whose certificate is missing. */
enum status server_tls_options_from(const struct flags *f,
                                    struct server_tls_options *ret,
                                    struct fault *reterr) MUST_USE;

struct server_tls {
    struct tls *clients, *peers, *connected, *asking; /* NULL: not needed */
    struct tls_gate clients_gate, peers_gate; /* set only with --pki-dir */
    struct jwt *jwt; /* the key of --auth-token; NULL: simple tokens */
};

/* Reads the files, or makes them in the data directory. */
enum status server_tls_open(const struct server_options *o,
                            struct server_tls *ret,
                            struct fault *reterr) MUST_USE;
void server_tls_close(struct server_tls *t);
/* Borrows from t. */
struct expiry_set server_tls_expiry(const struct server_tls *t);

/* The files that are named, so that none is inside a mount of this server. */
#define SERVER_TLS_FILES_MAX 12
size_t server_tls_files(const struct server_options *o,
                        const char *to[SERVER_TLS_FILES_MAX]);

/* Says in the log what is open to anybody on the way. */
void server_tls_warn(const struct server_options *o);

#endif
