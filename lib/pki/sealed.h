/* Messages between processes that share a secret but have no certificates yet.
 * A message is encrypted and authenticated with AES-256-GCM, under the secret's
 * SHA-256, so the secret must be random rather than a password. */
#ifndef LIB_PKI_SEALED_H
#define LIB_PKI_SEALED_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

#define PKI_SEALED_SIZE_MAX 16384

/* Replaces the contents of `ret` with the sealed message. */
void pki_seal(struct bytes secret, struct bytes message, struct buf *ret);
/* Returns false, with `ret` empty, unless pki_seal() made `sealed` with this
 * secret. */
bool pki_unseal(struct bytes secret, struct bytes sealed,
                struct buf *ret) MUST_USE;

#endif
