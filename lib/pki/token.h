/* Join tokens have the form keelfs1-KIND-ID-SECRET-CAHASH. KIND only improves
 * error messages. The cluster does not trust it, and reads the token's kind
 * from its own record of the token. */
#ifndef LIB_PKI_TOKEN_H
#define LIB_PKI_TOKEN_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

#define PKI_HASH_SIZE 65 /* including the NUL */
/* The size of a token's ID, including the NUL. The machine that joins with a
 * single-use token gets the same ID. */
#define PKI_ID_SIZE 13

/* A machine's user name is this prefix followed by its ID. It is also the
 * common name in the machine's certificate. */
#define PKI_MACHINE_USER "keelfs.machine."

/* The limits of a token's count, and of the silence after which its ephemeral
 * machines are removed. */
#define PKI_COUNT_MAX     1000000
#define PKI_SILENCE_S_MIN 10
#define PKI_SILENCE_S_MAX (INT64_C(365) * 86400)

struct pki_token {
    bool is_member;
    char id[PKI_ID_SIZE];
    char secret[33];
    char ca_hash[PKI_HASH_SIZE];
};

/* Returns a token with a random ID and secret, and without ca_hash. */
struct pki_token pki_token_new(bool is_member);
void pki_token_write(const struct pki_token *t, struct buf *to);
/* White space around the token is ignored. */
bool pki_token_parse(struct bytes text, struct pki_token *ret) MUST_USE;

/* Writes the ID of the machine with this public key that joins with a counted
 * token. A retry therefore finds the machine's record. */
void pki_machine_id(const char *token_id, const char *key,
                    char ret[PKI_ID_SIZE]);

/* Writes the SHA-256 of the data in hex. */
void pki_hash(struct bytes data, char ret[PKI_HASH_SIZE]);
bool pki_secret_matches(const char *secret, const char *hash);

/* These validate strings that go into certificates, URLs and settings files. */
bool pki_is_id(const char *text);
bool pki_is_name(const char *text);
bool pki_is_host(const char *text);
bool pki_is_prefix(const char *text);

#endif
