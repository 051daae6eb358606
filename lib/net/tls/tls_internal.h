/* What the files of TLS share; nobody outside net/ includes it. */
#ifndef LIB_NET_TLS_TLS_INTERNAL_H
#define LIB_NET_TLS_TLS_INTERNAL_H

#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>

#include "lib/base/offload.h"
#include "lib/net/tls/tls.h"

enum { TLS_FILE_CERT, TLS_FILE_KEY, TLS_FILE_CA, TLS_FILE_CRL, TLS_FILES };

/* A session that a client can take up again: the next handshake is shorter. */
#define TLS_RESUMED_MAX 16
struct tls_resumed {
    char host[256];
    SSL_SESSION *session; /* NULL: none */
};

/* What sessions begin with: replaced as a whole when the files change. */
struct tls_context {
    atomic_uint users; /* the struct tls, and sessions */
    SSL_CTX *ssl;
    STACK_OF(X509_CRL) * revoked; /* NULL: no list */
    const char *ca_file;          /* NULL: the system's */
    const char *cert_file;        /* NULL: none */
    const char *crl_file;         /* NULL: none */
    const char *allowed_names;    /* NULL: all */
    const char *allowed_hosts;    /* likewise */
    char *texts[5];               /* those */
    bool takes_keys;
    bool is_server, takes_names, has_shown; /* a certificate */
    char shown[256];
    struct buf expiries;      /* an array of struct tls_expiry */
    atomic_size_t distrusted; /* tls_distrust_count() */
    pthread_mutex_t lock;     /* of what follows */
    struct tls_resumed resumed[TLS_RESUMED_MAX];
    size_t resumed_next;
};

struct tls {
    struct tls_options options;
    char *texts[8 + TLS_FILES]; /* what its options point to */
    size_t texts_count;
    pthread_mutex_t lock; /* of what follows */
    struct tls_context *context;
    struct offload check; /* of the files; while busy, it owns the next three */
    struct stat seen[TLS_FILES]; /* the files, before they were last read */
    struct tls_context *newer;   /* loaded from changed files, or NULL */
    struct fault refusal;        /* of changed files, or "" */
    const struct tls_gate *gate; /* NULL: none */
};

struct tls_session {
    struct tls_context *context;
    const struct tls_gate *gate; /* NULL: none */
    int64_t began_ns;
    SSL *ssl;
    struct bytes in; /* of the call under way */
    struct buf *to;  /* likewise; NULL: `out` */
    struct buf out;
    bool begun, open, ended, failed;
    char host[256];    /* that a client wants */
    char refused[520]; /* which certificate, and why */
    char name[256];
};

/* --- tls.c --- */
/* What a session begins with now; one user more. */
struct tls_context *tls_context_now(struct tls *t);

/* --- tls_context.c --- */
/* With one user. */
enum status tls_context_load(const struct tls_options *o,
                             struct tls_context **ret,
                             struct fault *reterr) MUST_USE;
/* One user less. */
void tls_context_release(struct tls_context *c);

/* --- tls_expiry.c --- */
/* Records the certificates of the file `path`, which outlives the context. */
void tls_expiry_record(struct tls_context *c, const char *path, bool is_ca_file,
                       STACK_OF(X509) * all);

/* --- tls_session.c --- */
/* SSL_CTX_sess_set_new_cb()'s: takes it when 1 is returned. */
int tls_keep_resumed(SSL *ssl, SSL_SESSION *session);

/* --- tls_chain.c: each returns X509_V_OK or an X509_V_ERR_ --- */
int tls_check_dates(X509 *cert);
int tls_check_revoked(const struct tls_context *c, X509 *cert);
int tls_check_usage(X509 *cert, bool of_server);
/* Everything about the other side's certificate but its names and its own
 * usage.  The caller frees *ret_culprit, the certificate with the error. */
int tls_check_chain(const struct tls_context *c, X509_STORE_CTX *store,
                    X509 **ret_culprit);

/* --- tls_host.c --- */
/* Writes its host names, and addresses, into an empty buffer and ends them with
 * a NUL.  Returns how many of both it has. */
size_t tls_hosts_of(X509 *cert, bool with_addresses, struct bytes separator,
                    struct buf *to);
/* It is for this host, or address. */
bool tls_has_host(X509 *cert, const char *host);

/* --- tls_verify.c --- */
/* SSL_CTX_set_cert_verify_callback()'s. */
int tls_verify(X509_STORE_CTX *store, void *unused);
/* SSL_CTX_set_session_ticket_cb()'s, for a server. */
SSL_TICKET_RETURN tls_check_ticket(SSL *ssl, SSL_SESSION *session,
                                   const unsigned char *key_name, size_t size,
                                   SSL_TICKET_STATUS status, void *unused);
/* Whether the session's gate admits a client of that name. */
bool tls_gate_admits(const struct tls_session *s, const char *name);
/* The common name; "" when there is none, or it is too long. */
void tls_name_of(X509 *cert, char *to, size_t size);
/* "'CN=a,O=b' (serial 4F)" */
void tls_describe(X509 *cert, char *to, size_t size);
void tls_time_text(const ASN1_TIME *time, char *to, size_t size);

#endif
