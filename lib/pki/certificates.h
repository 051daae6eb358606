/* The cluster's CA and the certificates that it issues.  Keys are P-256.
 * Private keys and certificates are passed as PEM, and public keys as
 * SubjectPublicKeyInfo in hex (takes_keys in lib/net/tls/tls.h). */
#ifndef LIB_PKI_CERTIFICATES_H
#define LIB_PKI_CERTIFICATES_H

#include "lib/base/fault.h"
#include "lib/pki/token.h"

/* Only members' certificates have this host name. */
#define PKI_MEMBER_HOST "member.keelfs.invalid"

#define PKI_NAME_SIZE 65
#define PKI_KEY_SIZE  256

#define PKI_LIFETIME_S_MIN 10
#define PKI_LIFETIME_S_MAX (INT64_C(10) * 365 * 86400)

int64_t pki_now_s(void);

/* --- creating and checking key pairs --- */

void pki_key_new(struct buf *to);
bool pki_key_public(struct bytes key, char ret[PKI_KEY_SIZE]) MUST_USE;
bool pki_is_public_key(const char *text);
/* Appends a self-signed certificate, whose only purpose is to present the key
 * in a handshake. */
bool pki_key_self_sign(struct bytes key, struct buf *to) MUST_USE;

/* --- creating, storing and rotating the CA --- */

/* A CA's common name is this text, its generation, a space and a random ID. */
#define PKI_CA_NAME "keelfs CA "

/* The newest CA with its key, the older CAs that are still trusted, and for
 * each recent CA a cross certificate signed by its predecessor. With the cross
 * certificates, a machine that trusts only an older CA can verify certificates
 * that the newest CA has issued. */
struct pki_ca;

/* Creates a CA that succeeds `previous`, which is NULL for the first CA. */
struct pki_ca *pki_ca_new(const struct pki_ca *previous, int64_t generation);
/* Parses the output of pki_ca_write().  Returns NULL for anything else. */
struct pki_ca *pki_ca_parse(struct bytes pem);
void pki_ca_free(struct pki_ca *ca); /* accepts NULL */
/* Writes the private key and all certificates. */
void pki_ca_write(const struct pki_ca *ca, struct buf *to);
void pki_ca_write_trusted(const struct pki_ca *ca, struct buf *to);

int64_t pki_ca_generation(const struct pki_ca *ca);
int64_t pki_ca_oldest(const struct pki_ca *ca); /* oldest trusted generation */
const char *pki_ca_hash(const struct pki_ca *ca);
/* If the newest CA's certificate is not valid at this time, adds a copy with
 * the same key and valid dates, and returns true. Release 0.3.0 took a CA's
 * validity dates from a clock that may have been wrong. */
bool pki_ca_redate(struct pki_ca *ca);
/* Stops trusting the CAs of earlier generations than the given one. The newest
 * CA always stays trusted. */
void pki_ca_retire(struct pki_ca *ca, int64_t generation);

/* Both functions take a list of trusted CAs in PEM. pki_trusted_generation()
 * returns the newest generation, or 0. pki_trusted_select() appends the CA
 * certificate that has this hash, and the copies that pki_ca_redate() made of
 * it; it returns false if there is no such CA. */
int64_t pki_trusted_generation(struct bytes trusted);
bool pki_trusted_select(struct bytes trusted, const char *hash,
                        struct buf *to) MUST_USE;

/* --- issuing and inspecting certificates --- */

struct pki_subject {
    const char *name; /* the user's name, which becomes the common name */
    const char *key;
    /* A member's comma-separated hosts, or NULL for a client. */
    const char *hosts;
    int64_t lifetime_s;
};

/* Issues a certificate, and appends it and the cross certificates to `to`.
 * Returns ST_INVALID if the subject's name, key or lifetime is invalid. */
enum status pki_issue(const struct pki_ca *ca, const struct pki_subject *s,
                      struct buf *to, struct fault *reterr) MUST_USE;
/* Returns true if the newest CA issued `cert` for the subject `s`, and its
 * remaining validity is between half and all of s->lifetime_s. */
bool pki_is_current(const struct pki_ca *ca, const struct pki_subject *s,
                    struct bytes cert);
/* Whether a certificate that expires in `left_s` needs no renewal yet. */
bool pki_is_fresh(int64_t left_s, int64_t lifetime_s);
/* Returns pki_cert_expiry() if pki_is_current(), and otherwise 0. */
int64_t pki_current_expiry(const struct pki_ca *ca, const struct pki_subject *s,
                           struct bytes cert);
bool pki_cert_name(struct bytes cert, char ret[PKI_NAME_SIZE]) MUST_USE;
/* Returns the Unix time at which the first certificate expires, or 0. */
int64_t pki_cert_expiry(struct bytes cert);
/* Returns the lifetime that it was issued for, or 0. */
int64_t pki_cert_lifetime(struct bytes cert);

#endif
