/* The recovery key, and the copy of the CA that is encrypted to it.
 *
 * A recovery key is PKI_RECOVERY_PREFIX followed by a P-256 private key as DER
 * (RFC 5915) in hex. A sealed CA is the output of pki_ca_write() as CMS
 * AuthEnvelopedData (RFC 5083) in PEM, which `openssl cms -decrypt` reads. */
#ifndef LIB_PKI_RECOVERY_H
#define LIB_PKI_RECOVERY_H

#include "lib/pki/certificates.h"

#define PKI_RECOVERY_PREFIX "keelfs-recovery-"

struct pki_recovery_key {
    char text[sizeof PKI_RECOVERY_PREFIX + PKI_KEY_SIZE]; /* the secret */
    char public_key[PKI_KEY_SIZE];
};

struct pki_recovery_key pki_recovery_key_new(void);
/* Parses the first recovery key in the text, and ignores everything else. */
bool pki_recovery_key_parse(struct bytes text,
                            struct pki_recovery_key *ret) MUST_USE;

/* Encrypts the CA to a recovery key's public half. Returns false if that key is
 * invalid. */
bool pki_ca_seal(const struct pki_ca *ca, const char *public_key,
                 struct buf *to) MUST_USE;
/* Decrypts the CA. Returns NULL if the data is damaged, or was encrypted to
 * another key. */
struct pki_ca *pki_ca_unseal(struct bytes sealed,
                             const struct pki_recovery_key *key);

#endif
