/* TLS as a session between bytes and bytes: what arrives goes in, what was said
 * and what is to be sent come out.  No socket, no waiting.
 *
 * A `struct tls` is what one side shows and demands, out of files.  They are
 * looked at for each new session and read again when they have changed;
 * sessions that are there go on with what they began with.  Files that cannot
 * be used, or do not fit each other (one of two has been replaced), change
 * nothing until they can.  Neither do files on a disk that has stalled
 * (lib/base/offload.h).
 *
 * Who is at the other end is decided within the handshake: until it is over
 * nothing is given to whoever reads, and a certificate that is refused is named
 * with the reason.
 *
 * Threads: several may make sessions of one `struct tls`; a session belongs to
 * one at a time.
 */
#ifndef LIB_NET_TLS_TLS_H
#define LIB_NET_TLS_TLS_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

struct tls;
struct tls_session;

enum tls_version { TLS_ANY = 0, TLS_1_2 = 2, TLS_1_3 = 3 };

/* Texts are borrowed until tls_new() returns; NULL and "" are none. */
struct tls_options {
    bool is_server;
    /* What this side shows (tls_file.h): the certificate first, then what leads
     * to its authority.  A server needs it. */
    const char *cert_file, *key_file;
    /* Whom to believe; none: the authorities that this system knows. */
    const char *ca_file;
    const char *crl_file; /* revocation lists */
    /* A server asks for a certificate, and takes nobody without one; a client
     * checks the server's. */
    bool verify;
    /* Of those believed only certificates with one of these common names, or
     * one of these host names and addresses ("a,b"). */
    const char *allowed_names, *allowed_hosts;
    const char *ciphers; /* of TLS 1.2, "TLS_ECDHE_…,…"; none: good ones */
    enum tls_version version_min, version_max;
    bool http; /* says so within the handshake (ALPN: h2, http/1.1) */
    /* The common name of whoever connects is tls_session_name(). */
    bool takes_names;
    /* A server without `verify` accepts any certificate, or none.  The name of
     * the session is then the public key that the client has proved to own
     * (SubjectPublicKeyInfo in hex). */
    bool takes_keys;
    /* A client checks for this name, not for the host that it connects to. */
    const char *server_name;
    /* For the log: the files were read again, or cannot be used. May be NULL.
     */
    void (*on_files)(void *arg, bool are_good, const char *text);
    void *arg;
};

/*   ST_INVALID      a file is not what it should be, or two do not fit
 *   ST_NOT_FOUND…   a file cannot be read
 *   ST_UNSUPPORTED  a cipher suite that there is not                         */
enum status tls_new(const struct tls_options *options, struct tls **ret,
                    struct fault *reterr) MUST_USE;
/* Its sessions may outlive it. NULL is fine. */
void tls_free(struct tls *t);
/* Makes relative file names absolute, so that renewed files are still found
 * after chdir().  Symbolic links stay unresolved: renewals replace them. */
void tls_anchor_paths(struct tls *t);
/* What is shown, for the log: "CN=…, valid until …"; "" for nothing. */
const char *tls_shown(const struct tls *t);

/* Checks the certificate that `t` shows, if any: its dates; unless `lists` is
 * NULL, that the crl_file of `lists` does not name it; unless `host` is NULL,
 * that a server at that host can use it.  ST_INVALID if not. */
enum status tls_check_shown(const struct tls *t, const struct tls *lists,
                            const char *host, struct fault *reterr) MUST_USE;
/* In how many handshakes the other side has refused that certificate for its
 * issuer, its dates or a revocation: reasons that hold for any use of it. */
size_t tls_distrust_count(const struct tls *t);

/* Ends sessions whose certificate was valid in the handshake. */
struct tls_gate {
    /* For a server, by the client's common name.  NULL admits all. */
    bool (*admits)(void *arg, const char *name);
    void *arg;
    /* When a CA was last taken out of ca_file (loop_now_ns()).  Older sessions
     * are stale for a few seconds, and then revoked. */
    _Atomic int64_t distrust_ns;
};
/* Before the first session.  The gate is borrowed while there are sessions. */
void tls_set_gate(struct tls *t, const struct tls_gate *gate);

enum tls_standing { TLS_GOOD, TLS_STALE, TLS_REVOKED };
/* A revoked session receives nothing more. */
enum tls_standing tls_session_standing(const struct tls_session *s);

/* host: a client's: the name or address that the server's certificate has to
 * be for. */
struct tls_session *tls_session_new(struct tls *t, const char *host);
void tls_session_free(struct tls_session *s); /* NULL is fine */

/* Takes what arrived; what the other side said is added to *plain.  Not ST_OK:
 * it is over, and what there is to send says so to the other side.
 *
 *   ST_DENIED   one of the two certificates is refused: which, and why
 *   ST_INVALID  no TLS, or none that both speak                             */
enum status tls_session_receive(struct tls_session *s, struct bytes sealed,
                                struct buf *plain,
                                struct fault *reterr) MUST_USE;
enum tls_refusal {
    TLS_REFUSED_NONE,
    TLS_REFUSED_OURS,  /* or its absence, by a peer that this side trusts */
    TLS_REFUSED_THEIRS /* or the peer gave up before it was verified */
};
/* After ST_DENIED: which certificate. */
enum tls_refusal tls_session_refusal(const struct tls_session *s);
/* The handshake is over. */
bool tls_session_is_open(const struct tls_session *s);
/* It went on from an earlier one between the same two, whose certificates were
 * verified; that ends when files change, a certificate expires, or in an hour.
 */
bool tls_session_was_resumed(const struct tls_session *s);
/* The other side has said its last. */
bool tls_session_has_ended(const struct tls_session *s);
/* Adds what is to be sent, for `plain` and of its own; plain is empty before
 * the session is open. */
void tls_session_send(struct tls_session *s, struct bytes plain,
                      struct buf *to);
/* It has something of its own to send. */
bool tls_session_has_output(const struct tls_session *s);
/* Says that nothing more comes. */
void tls_session_end(struct tls_session *s);
/* See takes_names; "" before it is open, and without a certificate. */
const char *tls_session_name(const struct tls_session *s);

/* Of the other side's certificate: whether it names this address, or nothing at
 * all; the host names in it, each ended by a NUL, for an empty buffer; and what
 * it is called in messages. */
bool tls_session_is_for(const struct tls_session *s, const char *address);
void tls_session_hosts(const struct tls_session *s, struct buf *to);
void tls_session_certificate(const struct tls_session *s, char *to,
                             size_t size);

/* --- certificates of our own making --- */

/* Writes a certificate that nobody has signed for these hosts ("a,b"), and its
 * key, unless both files are there. */
enum status tls_make_self_signed(const char *cert_file, const char *key_file,
                                 const char *hosts, int64_t days,
                                 struct fault *reterr) MUST_USE;

#endif
