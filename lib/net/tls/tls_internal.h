/* Declarations that the TLS files share.  Private to lib/net. */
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

/* A client saves up to this many sessions, one per host, for resumption, which
 * shortens the next handshake. */
#define TLS_RESUMED_MAX 16
struct tls_resumed {
    char host[256];
    SSL_SESSION *session; /* NULL if no session is saved */
};

/* The certificates, key and revocation lists that were loaded from files, and
 * from which sessions are created. When a file changes, a new tls_context
 * replaces this one. */
struct tls_context {
    atomic_uint users; /* references from the struct tls and its sessions */
    SSL_CTX *ssl;
    STACK_OF(X509_CRL) * revoked; /* the revocation lists, or NULL */
    const char *ca_file;          /* NULL: the system's trust store */
    const char *cert_file;        /* NULL if this side has no certificate */
    const char *crl_file;         /* NULL if there are no revocation lists */
    const char *allowed_names;    /* NULL: any name is allowed */
    const char *allowed_hosts;    /* NULL: any host is allowed */
    char *texts[5];               /* owns the five strings above */
    bool takes_keys;
    bool is_server, takes_names, has_certificate;
    char description[256];
    struct buf expiries;      /* an array of struct tls_expiry */
    atomic_size_t distrusted; /* returned by tls_distrust_count() */
    pthread_mutex_t lock;     /* guards the fields below */
    struct tls_resumed resumed[TLS_RESUMED_MAX];
    size_t resumed_next;
};

struct tls {
    struct tls_options options;
    char *texts[8 + TLS_FILES]; /* owns the strings in `options` */
    size_t texts_count;
    pthread_mutex_t lock; /* guards the fields below */
    struct tls_context *context;
    /* The job that checks the files for changes. While it is busy, only its
     * thread may access the next three fields. */
    struct offload check;
    /* Each file's stat(), taken just before it was last read. */
    struct stat seen[TLS_FILES];
    struct tls_context *newer; /* loaded from changed files, or NULL */
    struct fault refusal;      /* why changed files are unusable, or "" */
    struct tls_gate *gate;     /* set by tls_set_gate(), or NULL */
};

struct tls_session {
    struct tls_context *context;
    struct tls_gate *gate; /* may revoke the session; can be NULL */
    struct list link;      /* in gate->sessions, or alone */
    int64_t began_ns;
    int64_t stale_ns; /* when tls_gate_review() ended it, or 0 */
    SSL *ssl;
    struct bytes in; /* unread input of tls_session_receive() */
    /* The output buffer during tls_session_send(). While it is NULL, output is
     * collected in `out`. */
    struct buf *to;
    struct buf out;
    bool begun, open, ended, failed;
    enum tls_cause cause;
    bool defers_revocation, is_revoked; /* tls_session_defer_revocation() */
    char host[256];    /* the server name that a client expects */
    char refused[520]; /* describes the certificate that we refused, and why */
    bool has_unknown_ca; /* that is the reason in `refused` */
    char name[256];
};

/* --- tls.c --- */
/* Reloads changed files, and returns a new reference to the current context. */
struct tls_context *tls_context_acquire(struct tls *t);

/* --- tls_context.c --- */
/* The caller owns the only reference to *ret. */
enum status tls_context_load(const struct tls_options *o,
                             struct tls_context **ret,
                             struct fault *reterr) MUST_USE;
/* Drops a reference.  Accepts NULL. */
void tls_context_release(struct tls_context *c);

/* --- tls_expiry.c --- */
/* Records the validity dates of `all`, the certificates from the file `path`.
 * The string `path` must live as long as the context. */
void tls_expiry_record(struct tls_context *c, const char *path, bool is_ca_file,
                       STACK_OF(X509) * all);

/* --- tls_session.c --- */
/* The callback of SSL_CTX_sess_set_new_cb().  Returning 1 takes ownership of
 * `session`. */
int tls_save_session(SSL *ssl, SSL_SESSION *session);

/* --- tls_chain.c: each returns X509_V_OK or an X509_V_ERR_ --- */
int tls_check_dates(X509 *cert);
int tls_check_revoked(const struct tls_context *c, X509 *cert);
int tls_check_usage(X509 *cert, bool of_server);
/* Verifies the other side's certificate, except for its names and its own key
 * usage.  The caller frees *ret_culprit, the certificate that has the error. */
int tls_check_chain(const struct tls_context *c, X509_STORE_CTX *store,
                    bool ignores_crl, X509 **ret_culprit);

/* --- tls_host.c --- */
/* Writes the certificate's host names, and optionally its addresses, into an
 * empty buffer, and ends the list with a NUL.  Returns the number of host names
 * and addresses that the certificate has. */
size_t tls_hosts_of(X509 *cert, bool with_addresses, struct bytes separator,
                    struct buf *to);
/* Returns true if the certificate is valid for this host name or address. */
bool tls_has_host(X509 *cert, const char *host);

/* --- tls_verify.c --- */
/* The callback of SSL_CTX_set_cert_verify_callback(). */
int tls_verify(X509_STORE_CTX *store, void *unused);
/* A server's callback of SSL_CTX_set_session_ticket_cb(). */
SSL_TICKET_RETURN tls_check_ticket(SSL *ssl, SSL_SESSION *session,
                                   const unsigned char *key_name, size_t size,
                                   SSL_TICKET_STATUS status, void *unused);
/* Returns true if the session's tls_gate allows a client with this common
 * name. */
bool tls_gate_admits(const struct tls_session *s, const char *name);
/* Writes the certificate's common name, or "" if it has none or it is too
 * long. */
void tls_name_of(X509 *cert, char *to, size_t size);
/* Writes the certificate's subject and serial number: "'CN=a,O=b' (serial
 * 4F)". */
void tls_describe(X509 *cert, char *to, size_t size);
void tls_time_text(const ASN1_TIME *time, char *to, size_t size);

/* Implements tls_options.shows_only_key (tls_self_signed.c). */
enum status tls_show_only_key(SSL_CTX *ssl, const char *key_file,
                              struct fault *reterr) MUST_USE;

#endif
