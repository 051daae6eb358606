/* A server's TLS configurations: for its client and peer ports, and for its
 * connections to other members. */
#ifndef CMD_SERVER_SERVER_TLS_H
#define CMD_SERVER_SERVER_TLS_H

#include "admin/enroll/enroll.h"
#include "cmd/flags/flags.h"
#include "cmd/server/cert_expiry.h"
#include "lib/net/tls/tls.h"

struct server_options;

/* The TLS options from the flags. The strings are borrowed from the flags. */
struct server_tls_options {
    struct tls_options clients;
    struct tls_options peers;     /* for this member's peer port */
    struct tls_options connected; /* for connecting to others' peer ports */
    struct tls_options asking;    /* for connecting to others' client ports */
    bool clients_auto, peers_auto;
    int64_t self_signed_days;
    bool any_peer_address; /* --peer-skip-client-san-verification */
};

/* Returns ST_INVALID for an invalid flag, or a TLS URL without a
 * certificate. */
enum status server_tls_options_from(const struct flags *f,
                                    struct server_tls_options *ret,
                                    struct fault *reterr) MUST_USE;

struct server_tls {
    struct tls *clients, *peers, *connected, *asking; /* NULL if not needed */
    struct tls_gate clients_gate, peers_gate; /* set only with --pki-dir */
    struct jwt *jwt; /* the key of --auth-token; NULL for simple tokens */
};

/* Reads the certificates, or creates self-signed ones in the data directory. */
enum status server_tls_open(const struct server_options *o,
                            struct server_tls *ret,
                            struct fault *reterr) MUST_USE;
void server_tls_close(struct server_tls *t);
/* Returns the certificates whose expiry is monitored. The result borrows from
 * `t`. */
struct expiry_set server_tls_expiry(const struct server_tls *t);

/* Returns the enrollment port's part, which borrows from `t`. */
struct enroll_tls server_tls_to_enroll(struct server_tls *t);

/* Lists the files that the flags name, so that the caller can check that none
 * is inside one of this server's mounts. */
#define SERVER_TLS_FILES_MAX 12
size_t server_tls_files(const struct server_options *o,
                        const char *to[SERVER_TLS_FILES_MAX]);

/* Logs warnings about unencrypted listeners and ineffective TLS flags. */
void server_tls_warn(const struct server_options *o);

#endif
