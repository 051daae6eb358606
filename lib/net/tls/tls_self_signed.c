/* Creates self-signed certificates (--auto-tls). */

#include <limits.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/file.h"
#include "lib/base/must.h"
#include "lib/base/time_units.h"
#include "lib/net/tls/tls_file.h"
#include "lib/net/tls/tls_internal.h"

static void add_extension(X509 *cert, int what, const char *value)
{
    X509V3_CTX context;
    X509V3_set_ctx(&context, cert, cert, NULL, NULL, 0);
    X509_EXTENSION *e = X509V3_EXT_conf_nid(NULL, &context, what, value);
    must(e != NULL);
    must(X509_add_ext(cert, e, -1) == 1);
    X509_EXTENSION_free(e);
}

/* Adds the comma-separated hosts and addresses as subject alternative names. */
static void add_hosts(X509 *cert, const char *hosts)
{
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    must(names != NULL);
    while (*hosts != '\0') {
        char one[256];
        const size_t size = strcspn(hosts, ",");
        (void)snprintf(one, sizeof one, "%.*s", (int)size, hosts);
        ASN1_OCTET_STRING *address = a2i_IPADDRESS(one);
        GENERAL_NAME *name = GENERAL_NAME_new();
        must(name != NULL);
        if (address != NULL) {
            GENERAL_NAME_set0_value(name, GEN_IPADD, address);
        } else {
            ASN1_IA5STRING *text = ASN1_IA5STRING_new();
            must(text != NULL);
            must(ASN1_STRING_set(text, one, -1) == 1);
            GENERAL_NAME_set0_value(name, GEN_DNS, text);
        }
        must(sk_GENERAL_NAME_push(names, name) > 0);
        hosts += size + (hosts[size] == ',');
    }
    if (sk_GENERAL_NAME_num(names) > 0) {
        must(X509_add1_ext_i2d(cert, NID_subject_alt_name, names, 0, 0) == 1);
    }
    GENERAL_NAMES_free(names);
}

static X509 *make(EVP_PKEY *key, const char *hosts, int64_t days)
{
    static const unsigned char owner[] = "keelfs";
    X509 *cert = X509_new();
    BIGNUM *serial = BN_new();
    must(cert != NULL);
    must(serial != NULL);
    must(X509_set_version(cert, X509_VERSION_3) == 1);
    must(BN_rand(serial, 127, BN_RAND_TOP_ANY, BN_RAND_BOTTOM_ANY) == 1);
    must(BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(cert)) != NULL);
    BN_free(serial);
    must(X509_gmtime_adj(X509_getm_notBefore(cert), 0) != NULL);
    must(X509_time_adj_ex(X509_getm_notAfter(cert), (int)days, 0, NULL) !=
         NULL);
    X509_NAME *name = X509_get_subject_name(cert);
    must(X509_NAME_add_entry_by_NID(name, NID_organizationName, MBSTRING_UTF8,
                                    owner, -1, -1, 0) == 1);
    must(X509_set_issuer_name(cert, name) == 1);
    must(X509_set_pubkey(cert, key) == 1);
    add_extension(cert, NID_basic_constraints, "critical,CA:TRUE");
    add_extension(cert, NID_key_usage,
                  "critical,digitalSignature,keyEncipherment,keyCertSign");
    add_extension(cert, NID_ext_key_usage, "serverAuth,clientAuth");
    add_hosts(cert, hosts);
    must(X509_sign(cert, key, EVP_sha256()) > 0);
    return cert;
}

enum status tls_show_only_key(SSL_CTX *ssl, const char *key_file,
                              struct fault *reterr)
{
    /* The peer has no reason to send more than such a certificate. */
    constexpr long CHAIN_SIZE_MAX = 8192;
    EVP_PKEY *key = NULL;
    enum status st = tls_file_key(key_file, true, &key, reterr);
    if (st != ST_OK) {
        return st;
    }
    X509 *cert = EVP_PKEY_is_a(key, "EC") ? make(key, "", 1) : NULL;
    if (cert == NULL ||
        SSL_CTX_use_cert_and_key(ssl, cert, key, NULL, 1) != 1) {
        st = fault_set(reterr, ST_INVALID, "'%s' is not a usable ECDSA key",
                       key_file);
        ERR_clear_error();
    }
    (void)SSL_CTX_set_max_cert_list(ssl, CHAIN_SIZE_MAX);
    X509_free(cert);
    EVP_PKEY_free(key);
    return st;
}

static enum status write_file(const char *path, mode_t mode, EVP_PKEY *key,
                              X509 *cert, struct fault *reterr)
{
    BIO *pem = BIO_new(BIO_s_mem());
    char *text = NULL;
    must(pem != NULL);
    must((key != NULL
              ? PEM_write_bio_PrivateKey(pem, key, NULL, NULL, 0, NULL, NULL)
              : PEM_write_bio_X509(pem, cert)) == 1);
    const size_t size = (size_t)BIO_get_mem_data(pem, &text);
    const enum status st =
        file_replace(path, (struct bytes){(uint8_t *)text, size}, mode,
                     FILE_ONE_WRITER, reterr);
    (void)BIO_free(pem);
    return st;
}

enum status tls_make_self_signed(const char *cert_file, const char *key_file,
                                 const char *hosts, int64_t days,
                                 struct fault *reterr)
{
    if (access(cert_file, F_OK) == 0 && access(key_file, F_OK) == 0) {
        return ST_OK;
    }
    EVP_PKEY *key = EVP_EC_gen("P-256");
    must(key != NULL);
    X509 *cert = make(key, hosts, days);
    enum status st = write_file(key_file, 0600, key, NULL, reterr);
    if (st == ST_OK) {
        st = write_file(cert_file, 0644, NULL, cert, reterr);
    }
    X509_free(cert);
    EVP_PKEY_free(key);
    return st;
}
