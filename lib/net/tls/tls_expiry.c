#include "lib/net/tls/tls_expiry.h"

#include <string.h>
#include <time.h>

#include "lib/base/must.h"
#include "lib/net/tls/tls_internal.h"

#define NEAR_PARTS 5
#define NEAR_S_MAX (INT64_C(30) * 24 * 3600)

static int64_t seconds_of(const ASN1_TIME *time)
{
    struct tm t;
    return ASN1_TIME_to_tm(time, &t) == 1 ? timegm(&t) : 0;
}

void tls_expiry_record(struct tls_context *c, const char *path, bool is_ca_file,
                       STACK_OF(X509) * all)
{
    for (int i = 0; i < sk_X509_num(all); i++) {
        const X509 *cert = sk_X509_value(all, i);
        struct tls_expiry e = {
            .kind = is_ca_file ? TLS_CA
                    : i == 0   ? TLS_LEAF
                               : TLS_CHAIN,
            .index = i,
            .file = path,
            .not_before_s = seconds_of(X509_get0_notBefore(cert)),
            .not_after_s = seconds_of(X509_get0_notAfter(cert))};
        BIO *text = BIO_new(BIO_s_mem());
        must(text != NULL);
        (void)X509_NAME_print_ex(text, X509_get_subject_name(cert), 0,
                                 XN_FLAG_RFC2253);
        (void)BIO_read(text, e.subject, sizeof e.subject - 1);
        (void)BIO_free(text);
        buf_append(&c->expiries, (struct bytes){(const uint8_t *)&e, sizeof e});
    }
}

void tls_expiry_each(struct tls *t,
                     void (*visit)(void *arg, const struct tls_expiry *e),
                     void *arg)
{
    struct tls_context *c = tls_context_acquire(t);
    struct tls_expiry e;
    for (size_t at = 0; at < c->expiries.size; at += sizeof e) {
        memcpy(&e, c->expiries.data + at, sizeof e);
        visit(arg, &e);
    }
    tls_context_release(c);
}

bool tls_expiry_is_near(const struct tls_expiry *e, int64_t now_s)
{
    const int64_t left_s = e->not_after_s - now_s;
    return left_s <= 0 ||
           (left_s < NEAR_S_MAX &&
            left_s * NEAR_PARTS < e->not_after_s - e->not_before_s);
}
