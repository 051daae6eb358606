/* Whether a certificate is taken, and the words for it when it is not. */

#include <arpa/inet.h>
#include <openssl/err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/must.h"
#include "lib/net/tls/tls_internal.h"

/* --- words --- */

void tls_time_text(const ASN1_TIME *time, char *to, size_t size)
{
    struct tm t;
    if (ASN1_TIME_to_tm(time, &t) != 1 ||
        strftime(to, size, "%Y-%m-%d %H:%M:%S UTC", &t) == 0) {
        (void)snprintf(to, size, "an unreadable time");
    }
}

/* The last of several, as Go has it.  What a text cannot hold whole is no name:
 * its beginning may be somebody else's. */
void tls_name_of(X509 *cert, char *to, size_t size)
{
    const X509_NAME *subject = X509_get_subject_name(cert);
    int at = -1, last = -1;
    to[0] = '\0';
    while ((at = X509_NAME_get_index_by_NID(subject, NID_commonName, at)) >=
           0) {
        last = at;
    }
    if (last < 0) {
        return;
    }
    unsigned char *text = NULL;
    const int length = ASN1_STRING_to_UTF8(
        &text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
    if (length > 0 && (size_t)length < size &&
        memchr(text, 0, (size_t)length) == NULL) {
        memcpy(to, text, (size_t)length);
        to[length] = '\0';
    }
    OPENSSL_free(text);
}

void tls_describe(X509 *cert, char *to, size_t size)
{
    char subject[160] = "";
    BIO *text = BIO_new(BIO_s_mem());
    must(text != NULL);
    (void)X509_NAME_print_ex(text, X509_get_subject_name(cert), 0,
                             XN_FLAG_RFC2253 & ~ASN1_STRFLGS_ESC_MSB);
    const int length = BIO_read(text, subject, sizeof subject - 1);
    subject[length > 0 ? length : 0] = '\0';
    (void)BIO_free(text);
    BIGNUM *number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(cert), NULL);
    char *serial = number != NULL ? BN_bn2hex(number) : NULL;
    (void)snprintf(to, size, "'%s' (serial %s)", subject,
                   serial != NULL ? serial : "unknown");
    OPENSSL_free(serial);
    BN_free(number);
}

/* One of the names as text; false: it is neither a host nor an address. */
static bool read_host(const GENERAL_NAME *name, bool with_addresses, char *to,
                      size_t size)
{
    int type;
    const ASN1_STRING *value = GENERAL_NAME_get0_value(name, &type);
    const int length = ASN1_STRING_length(value);
    if (type == GEN_DNS) {
        (void)snprintf(to, size, "%.*s", length,
                       (const char *)ASN1_STRING_get0_data(value));
        return true;
    }
    return with_addresses && type == GEN_IPADD &&
           (length == 4 || length == 16) &&
           inet_ntop(length == 4 ? AF_INET : AF_INET6,
                     ASN1_STRING_get0_data(value), to, (socklen_t)size) != NULL;
}

size_t tls_hosts_of(X509 *cert, bool with_addresses, const char *between,
                    char *to, size_t size)
{
    GENERAL_NAMES *names =
        X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    size_t used = 0, count = 0;
    to[0] = '\0';
    for (int i = 0; names != NULL && i < sk_GENERAL_NAME_num(names); i++) {
        char one[256];
        if (!read_host(sk_GENERAL_NAME_value(names, i), with_addresses, one,
                       sizeof one)) {
            continue;
        }
        const size_t wanted =
            strlen(one) + (used > 0 ? strlen(between) : 0) + 1;
        count++;
        if (wanted <= size - used) { /* else it is left out */
            used += (size_t)snprintf(to + used, size - used, "%s%s",
                                     used > 0 ? between : "", one);
        }
    }
    GENERAL_NAMES_free(names);
    return count;
}

static void why_not(const struct tls_context *c, const char *host, int error,
                    X509 *cert, char *to, size_t size)
{
    char detail[200];
    switch (error) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
        tls_time_text(X509_get0_notAfter(cert), detail, sizeof detail);
        (void)snprintf(to, size, "it expired on %s", detail);
        return;
    case X509_V_ERR_CERT_NOT_YET_VALID:
        tls_time_text(X509_get0_notBefore(cert), detail, sizeof detail);
        (void)snprintf(to, size, "it is not valid before %s", detail);
        return;
    case X509_V_ERR_CERT_REVOKED:
        (void)snprintf(to, size, "it was revoked (%s)", c->crl_file);
        return;
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
        if (tls_hosts_of(cert, true, ", ", detail, sizeof detail) == 0) {
            (void)snprintf(detail, sizeof detail, "nobody");
        }
        (void)snprintf(to, size, "it is for %.120s, not for %.120s", detail,
                       host);
        return;
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
        (void)snprintf(to, size, "it is signed by no authority of %s",
                       c->ca_file != NULL ? c->ca_file : "this system");
        return;
    case X509_V_ERR_INVALID_PURPOSE:
        (void)snprintf(to, size, "it is not made for a %s (extended key usage)",
                       c->is_server ? "client" : "server");
        return;
    default:
        (void)snprintf(to, size, "%s", X509_verify_cert_error_string(error));
        return;
    }
}

/* --- the decision --- */

static bool is_revoked(const struct tls_context *c, X509 *cert)
{
    for (int i = 0; c->revoked != NULL && i < sk_X509_CRL_num(c->revoked);
         i++) {
        X509_REVOKED *entry;
        if (X509_CRL_get0_by_serial(sk_X509_CRL_value(c->revoked, i), &entry,
                                    X509_get_serialNumber(cert)) == 1) {
            return true; /* 2: it was put back */
        }
    }
    return false;
}

bool tls_has_host(X509 *cert, const char *host)
{
    const unsigned flags = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT |
                           X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;
    return X509_check_ip_asc(cert, host, 0) == 1 ||
           X509_check_host(cert, host, 0, flags, NULL) == 1;
}

static bool has_name(X509 *cert, const char *name)
{
    char own[256];
    tls_name_of(cert, own, sizeof own);
    return own[0] != '\0' && strcmp(own, name) == 0;
}

/* One of "a,b" fits, or there is no list. */
static bool fits_one(X509 *cert, const char *list,
                     bool (*fits)(X509 *cert, const char *one))
{
    bool any = list == NULL;
    while (!any && *list != '\0') {
        char one[256];
        const size_t size = strcspn(list, ",");
        (void)snprintf(one, sizeof one, "%.*s", (int)size, list);
        any = size < sizeof one && fits(cert, one);
        list += size + (list[size] == ',');
    }
    return any;
}

int tls_verify(int ok, X509_STORE_CTX *store)
{
    const SSL *ssl =
        X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls_session *s = SSL_get_app_data(ssl);
    const struct tls_context *c = s->context;
    X509 *cert = X509_STORE_CTX_get_current_cert(store);
    int error = X509_STORE_CTX_get_error(store);
    char who[200], why[300] = "";
    if (ok == 1 && is_revoked(c, cert)) {
        ok = 0;
        error = X509_V_ERR_CERT_REVOKED;
    } else if (ok == 1 && X509_STORE_CTX_get_error_depth(store) == 0 &&
               (!fits_one(cert, c->allowed_names, has_name) ||
                !fits_one(cert, c->allowed_hosts, tls_has_host))) {
        ok = 0;
        error = X509_V_ERR_CERT_REJECTED;
        (void)snprintf(why, sizeof why, "only those of %s are allowed",
                       c->allowed_names != NULL ? c->allowed_names
                                                : c->allowed_hosts);
    }
    if (ok == 1) {
        return 1;
    }
    X509_STORE_CTX_set_error(store, error);
    if (cert == NULL) {
        (void)snprintf(s->refused, sizeof s->refused, "%s",
                       X509_verify_cert_error_string(error));
        return 0;
    }
    if (why[0] == '\0') {
        why_not(c, s->host, error, cert, why, sizeof why);
    }
    tls_describe(cert, who, sizeof who);
    (void)snprintf(s->refused, sizeof s->refused, "%s: %s", who, why);
    return 0;
}

/* --- our own certificate --- */

static int chain_error(const struct tls_context *c,
                       const struct tls_context *judge)
{
    STACK_OF(X509) *chain = NULL;
    (void)SSL_CTX_get0_chain_certs(c->ssl, &chain);
    X509_STORE_CTX *store = X509_STORE_CTX_new();
    must(store != NULL);
    must(X509_STORE_CTX_init(store, SSL_CTX_get_cert_store(judge->ssl),
                             SSL_CTX_get0_certificate(c->ssl), chain) == 1);
    X509_STORE_CTX_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
    const int error = X509_verify_cert(store) == 1
                          ? X509_V_OK
                          : X509_STORE_CTX_get_error(store);
    X509_STORE_CTX_free(store);
    ERR_clear_error();
    return error;
}

enum status tls_check_shown(const struct tls *t, const struct tls *judge,
                            struct fault *reterr)
{
    const struct tls_context *c = t->context;
    if (!c->has_shown) {
        return ST_OK;
    }
    X509 *cert = SSL_CTX_get0_certificate(c->ssl);
    char why[300];
    if (X509_cmp_current_time(X509_get0_notAfter(cert)) < 0) {
        why_not(c, "", X509_V_ERR_CERT_HAS_EXPIRED, cert, why, sizeof why);
    } else if (X509_cmp_current_time(X509_get0_notBefore(cert)) > 0) {
        why_not(c, "", X509_V_ERR_CERT_NOT_YET_VALID, cert, why, sizeof why);
    } else {
        const bool has_ca = judge != NULL && judge->options.verify &&
                            judge->options.ca_file != NULL;
        const int error = has_ca ? chain_error(c, judge->context) : X509_V_OK;
        return error == X509_V_OK
                   ? ST_OK
                   : fault_set(reterr, ST_DENIED,
                               "the certificate '%s' does not verify against "
                               "'%s': %s",
                               t->options.cert_file, judge->options.ca_file,
                               X509_verify_cert_error_string(error));
    }
    return fault_set(reterr, ST_INVALID,
                     "the certificate '%s' is not valid: %s",
                     t->options.cert_file, why);
}
