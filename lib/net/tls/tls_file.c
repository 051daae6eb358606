#include "lib/net/tls/tls_file.h"

#include <ctype.h>
#include <openssl/err.h>
#include <string.h>

#include "lib/base/input.h"
#include "lib/base/text.h"

#define MIB          ((size_t)1 << 20)
#define DER_SEQUENCE 0x30
#define LABEL_SHOWN  40

#define BEGIN  "-----BEGIN "
#define END    "-----END "
#define DASHES "-----"

/* The kind of objects to read from a file, and the objects read so far. */
struct file_reader {
    const char *path, *what;
    size_t size_max;
    /* Read only PEM blocks whose label ends in one of these. */
    const char *labels[3];
    /* Decodes one object into `result` and advances *der.  Returns false if the
     * data is not such an object. */
    bool (*decode)(struct file_reader *r, const uint8_t **der, long size);
    bool first_only;
    void *result;
    size_t count; /* number of objects read */
};

static enum status refuse(const struct file_reader *r, const char *why,
                          struct fault *reterr)
{
    return fault_set(reterr, ST_INVALID, "'%s' is not a valid %s: %s", r->path,
                     r->what, why);
}

static bool wants_more(const struct file_reader *r)
{
    return !r->first_only || r->count == 0;
}

/* --- PEM (RFC 7468) --- */

/* Returns the offset of `word` in the text, or text.size if it is absent. */
static size_t find(struct bytes text, const char *word)
{
    const uint8_t *at =
        text.size > 0 ? memmem(text.data, text.size, word, strlen(word)) : NULL;
    return at != NULL ? (size_t)(at - text.data) : text.size;
}

static bool contains(struct bytes text, const char *word)
{
    return find(text, word) < text.size;
}

/* Returns the text before `word`, and advances *text past `word`. */
static struct bytes take_until(struct bytes *text, const char *word)
{
    const struct bytes before = {text->data, find(*text, word)};
    *text =
        bytes_after(*text, before.size < text->size ? before.size + strlen(word)
                                                    : text->size);
    return before;
}

/* Skips white space, byte order marks, and the no-break spaces that appear in
 * text copied from a web page. */
static struct bytes skip_space(struct bytes text)
{
    for (size_t before = SIZE_MAX; text.size > 0 && text.size != before;) {
        before = text.size;
        text = bytes_starts_with(text, bytes_of("\xc2\xa0"))
                   ? bytes_after(text, 2)
               : isspace(text.data[0]) != 0 ? bytes_after(text, 1)
                                            : text_skip_bom(text);
    }
    return text;
}

/* Advances *text past the next "-----BEGIN " that starts a line or directly
 * follows a block, so a commented-out one is skipped. Returns false if there is
 * none. */
static bool find_block(struct bytes *text)
{
    while ((*text = skip_space(*text)).size > 0) {
        if (bytes_starts_with(*text, bytes_of(BEGIN))) {
            *text = bytes_after(*text, strlen(BEGIN));
            return true;
        }
        while (text->size > 0 && text->data[0] != '\n' &&
               text->data[0] != '\r') {
            *text = bytes_after(*text, 1);
        }
    }
    return false;
}

static bool is_wanted(const struct file_reader *r, struct bytes label)
{
    for (const char *const *end = r->labels; *end != NULL; end++) {
        const size_t size = strlen(*end);
        if (label.size >= size &&
            memcmp(label.data + label.size - size, *end, size) == 0) {
            return true;
        }
    }
    return false;
}

static void wipe(struct buf *b)
{
    if (b->data != NULL) {
        explicit_bzero(b->data, b->capacity);
    }
    buf_fini(b);
}

/* Decodes a PEM block.  Returns NULL, or an error message. */
static const char *read_block(struct file_reader *r, struct bytes body)
{
    struct buf base64 = {0}, der = {0};
    (void)buf_reserve(&base64, body.size + 1);
    while ((body = skip_space(body)).size > 0) {
        buf_append_byte(&base64, body.data[0]);
        body = bytes_after(body, 1);
    }
    const int size = EVP_DecodeBlock(buf_reserve(&der, base64.size + 1),
                                     base64.data, (int)base64.size);
    const uint8_t *at = der.data;
    const char *why =
        contains(buf_bytes(&base64), "\\n")
            ? "the PEM text contains literal \\n sequences instead of line "
              "breaks; replace them with real line breaks"
        : size < 0 ? "the PEM text is not base64, probably because characters "
                     "were lost or added; copy the file again"
        : !r->decode(r, &at, size)
            ? "the key or certificate data is damaged, or of an "
              "unsupported type"
            : NULL;
    r->count += why == NULL;
    wipe(&base64);
    wipe(&der);
    return why;
}

static enum status read_pem(struct file_reader *r, struct bytes text,
                            struct fault *reterr)
{
    const bool has_begin = contains(text, "BEGIN ");
    const char *why = NULL;
    struct bytes label = BYTES_NONE;
    size_t number = 0;
    while (why == NULL && wants_more(r) && find_block(&text)) {
        label = take_until(&text, DASHES);
        const struct bytes body = {text.data, find(text, DASHES)};
        text = bytes_after(text, body.size);
        const bool has_end = bytes_starts_with(text, bytes_of(END));
        if (has_end) {
            text = bytes_after(text, strlen(END));
            (void)take_until(&text, DASHES);
        }
        number++;
        if (!is_wanted(r, label)) {
            continue;
        }
        why =
            contains(label, "ENCRYPTED") || contains(body, ",ENCRYPTED")
                ? "the private key is encrypted with a password, which keelfs "
                  "does not support; decrypt the key with 'openssl pkey'"
            : has_end ? read_block(r, body)
                      : "the PEM file is truncated: its END line is missing; "
                        "copy the file again";
    }
    if (why == NULL && r->count > 0) {
        return ST_OK;
    }
    if (number == 0) {
        return refuse(r,
                      has_begin ? "no line starts with '" BEGIN "'"
                                : "it is neither PEM ('" BEGIN "...') nor DER",
                      reterr);
    }
    return fault_set(
        reterr, ST_INVALID, "'%s' is not a valid %s: PEM block %zu (%.*s): %s",
        r->path, r->what, number,
        label.size < LABEL_SHOWN ? (int)label.size : LABEL_SHOWN,
        (const char *)label.data,
        why != NULL ? why
                    : "the PEM block is of the wrong type; check that the key "
                      "and certificate files are not swapped");
}

/* --- reading certificate, key and revocation files --- */

static enum status read_der(struct file_reader *r, struct bytes der,
                            struct fault *reterr)
{
    while (wants_more(r) && skip_space(der).size > 0) {
        const uint8_t *at = der.data;
        if (!r->decode(r, &at, (long)der.size)) {
            return refuse(
                r,
                "the file is in DER format, but is truncated, encrypted, or of "
                "an unsupported type such as PKCS#12; convert the file to PEM",
                reterr);
        }
        r->count++;
        der = bytes_after(der, (size_t)(at - der.data));
    }
    return ST_OK;
}

static enum status read_objects(struct file_reader *r, struct fault *reterr)
{
    struct buf file = {0};
    enum status st =
        input_read_file(r->path, r->what, r->size_max, &file, reterr);
    const struct bytes all = buf_bytes(&file);
    if (st == ST_OK && skip_space(all).size == 0) {
        st = fault_set(reterr, ST_INVALID, "the %s '%s' is empty", r->what,
                       r->path);
    } else if (st == ST_OK && text_encoding_error(all) != NULL) {
        st = refuse(r, text_encoding_error(all), reterr);
    } else if (st == ST_OK) {
        st = all.data[0] == DER_SEQUENCE && !contains(all, BEGIN)
                 ? read_der(r, all, reterr)
                 : read_pem(r, all, reterr);
    }
    wipe(&file);
    ERR_clear_error();
    return st;
}

static bool decode_certificate(struct file_reader *r, const uint8_t **der,
                               long size)
{
    const uint8_t *const start = *der;
    /* A TRUSTED CERTIFICATE is followed by its trust settings. */
    X509 *cert = d2i_X509_AUX(NULL, der, size);
    if (cert == NULL) {
        *der = start;
        cert = d2i_X509(NULL, der, size);
    }
    must(cert == NULL || sk_X509_push(r->result, cert) > 0);
    return cert != NULL;
}

enum status tls_file_certificates(const char *path, const char *what,
                                  STACK_OF(X509) * *ret, struct fault *reterr)
{
    struct file_reader r = {.path = path,
                            .what = what,
                            .size_max = 8 * MIB,
                            .labels = {"CERTIFICATE"},
                            .decode = decode_certificate,
                            .result = sk_X509_new_null()};
    must(r.result != NULL);
    const enum status st = read_objects(&r, reterr);
    if (st != ST_OK) {
        sk_X509_pop_free(r.result, X509_free);
    }
    *ret = st == ST_OK ? r.result : NULL;
    return st;
}

static bool decode_revocations(struct file_reader *r, const uint8_t **der,
                               long size)
{
    X509_CRL *list = d2i_X509_CRL(NULL, der, size);
    must(list == NULL || sk_X509_CRL_push(r->result, list) > 0);
    return list != NULL;
}

/* Returns true if a critical extension is unknown. The known ones can be
 * ignored: they only limit a revocation list's scope, or give an entry's issuer
 * or reason, and a listed certificate is revoked regardless. */
static bool has_unknown_critical(const STACK_OF(X509_EXTENSION) * extensions)
{
    for (int at = -1;
         (at = X509v3_get_ext_by_critical(extensions, 1, at)) >= 0;) {
        const int nid = OBJ_obj2nid(
            X509_EXTENSION_get_object(X509v3_get_ext(extensions, at)));
        if (nid != NID_issuing_distribution_point && nid != NID_delta_crl &&
            nid != NID_certificate_issuer && nid != NID_crl_reason) {
            return true;
        }
    }
    return false;
}

static bool is_understood(X509_CRL *list)
{
    const STACK_OF(X509_REVOKED) *entries = X509_CRL_get_REVOKED(list);
    bool known = !has_unknown_critical(X509_CRL_get0_extensions(list));
    for (int i = 0; known && i < sk_X509_REVOKED_num(entries); i++) {
        known = !has_unknown_critical(
            X509_REVOKED_get0_extensions(sk_X509_REVOKED_value(entries, i)));
    }
    return known;
}

enum status tls_file_revocations(const char *path, STACK_OF(X509_CRL) * *ret,
                                 struct fault *reterr)
{
    struct file_reader r = {.path = path,
                            .what = "revocation list",
                            .size_max = 32 * MIB,
                            .labels = {"X509 CRL"},
                            .decode = decode_revocations,
                            .result = sk_X509_CRL_new_null()};
    must(r.result != NULL);
    enum status st = read_objects(&r, reterr);
    for (int i = 0; st == ST_OK && i < sk_X509_CRL_num(r.result); i++) {
        if (!is_understood(sk_X509_CRL_value(r.result, i))) {
            st = fault_set(reterr, ST_INVALID,
                           "the revocation list '%s' has an unhandled critical "
                           "extension; reissue it without that extension",
                           path);
        }
    }
    if (st != ST_OK) {
        sk_X509_CRL_pop_free(r.result, X509_CRL_free);
    }
    *ret = st == ST_OK ? r.result : NULL;
    return st;
}

static bool decode_private_key(struct file_reader *r, const uint8_t **der,
                               long size)
{
    r->result = d2i_AutoPrivateKey(NULL, der, size);
    return r->result != NULL;
}

/* Decodes a public key from SubjectPublicKeyInfo, a certificate, or PKCS#1. */
static bool decode_public_key(struct file_reader *r, const uint8_t **der,
                              long size)
{
    const uint8_t *const start = *der;
    r->result = d2i_PUBKEY(NULL, der, size);
    if (r->result == NULL) {
        *der = start;
        X509 *cert = d2i_X509(NULL, der, size);
        r->result = cert != NULL ? X509_get_pubkey(cert) : NULL;
        X509_free(cert);
    }
    if (r->result == NULL) {
        *der = start;
        r->result = d2i_PublicKey(EVP_PKEY_RSA, NULL, der, size);
    }
    return r->result != NULL;
}

enum status tls_file_key(const char *path, bool is_private, EVP_PKEY **ret,
                         struct fault *reterr)
{
    struct file_reader r = {
        .path = path,
        .what = is_private ? "private key" : "public key",
        .size_max = MIB,
        .labels = {is_private ? "PRIVATE KEY" : "PUBLIC KEY",
                   is_private ? NULL : "CERTIFICATE"},
        .decode = is_private ? decode_private_key : decode_public_key,
        .first_only = true};
    const enum status st = read_objects(&r, reterr);
    *ret = r.result;
    return st;
}
