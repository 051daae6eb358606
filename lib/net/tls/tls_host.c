/* The host names and addresses in a certificate, matched as Go's crypto/x509
 * matches them. */

#include <arpa/inet.h>
#include <string.h>
#include <strings.h>

#include "lib/net/tls/tls_internal.h"

static struct bytes value_of(const GENERAL_NAME *name, int *ret_type)
{
    const ASN1_STRING *value = GENERAL_NAME_get0_value(name, ret_type);
    return *ret_type == GEN_DNS || *ret_type == GEN_IPADD
               ? (struct bytes){ASN1_STRING_get0_data(value),
                                (size_t)ASN1_STRING_length(value)}
               : BYTES_NONE;
}

size_t tls_hosts_of(X509 *cert, bool with_addresses, struct bytes separator,
                    struct buf *to)
{
    GENERAL_NAMES *names =
        X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    size_t count = 0;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        int type;
        char address[INET6_ADDRSTRLEN];
        struct bytes value = value_of(sk_GENERAL_NAME_value(names, i), &type);
        count += type == GEN_DNS || type == GEN_IPADD;
        if (type == GEN_IPADD) {
            value =
                with_addresses && (value.size == 4 || value.size == 16)
                    ? bytes_of(inet_ntop(value.size == 4 ? AF_INET : AF_INET6,
                                         value.data, address, sizeof address))
                    : BYTES_NONE;
        }
        if (value.size > 0 && memchr(value.data, 0, value.size) == NULL) {
            buf_append(to, to->size > 0 ? separator : BYTES_NONE);
            buf_append(to, value);
        }
    }
    GENERAL_NAMES_free(names);
    buf_append_byte(to, '\0');
    return count;
}

/* Returns true if the name consists of dot-separated labels of letters, digits,
 * '_' and '-', and no label is empty or starts with '-'. */
static bool is_host_name(struct bytes name)
{
    uint8_t previous = '.';
    for (size_t i = 0; i < name.size; previous = name.data[i++]) {
        const uint8_t c = name.data[i];
        const bool is_word = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
                             (c >= '0' && c <= '9') || c == '_';
        if (!is_word && (previous == '.' || (c != '-' && c != '.'))) {
            return false;
        }
    }
    return previous != '.';
}

/* Compares without regard to case. strncasecmp() is safe for a `name` with an
 * embedded NUL, because `host` contains none. */
static bool is_same_name(struct bytes name, struct bytes host)
{
    return name.size == host.size && name.size > 0 &&
           strncasecmp((const char *)name.data, (const char *)host.data,
                       name.size) == 0;
}

/* Matches a host against a name from a certificate. A wildcard must be the
 * whole first label, and matches exactly one label. A malformed name matches
 * only itself. */
static bool matches_name(struct bytes pattern, struct bytes host)
{
    struct bytes bare = host;
    bare.size -= host.size > 0 && host.data[host.size - 1] == '.';
    const bool is_wildcard = bytes_starts_with(pattern, bytes_of("*."));
    const struct bytes fixed = bytes_after(pattern, is_wildcard ? 2 : 0);
    if (!is_host_name(bare) || !is_host_name(fixed)) {
        return bare.size > 0 && is_same_name(pattern, host);
    }
    if (is_wildcard) {
        const uint8_t *dot = memchr(bare.data, '.', bare.size);
        bare = dot != NULL ? bytes_after(bare, (size_t)(dot - bare.data) + 1)
                           : BYTES_NONE;
    }
    return is_same_name(fixed, bare);
}

/* Converts an IPv4-mapped IPv6 address (::ffff:a.b.c.d) to IPv4. */
static struct bytes unmapped(struct bytes address)
{
    static const uint8_t prefix[12] = {[10] = 0xff, [11] = 0xff};
    return address.size == 16 &&
                   memcmp(address.data, prefix, sizeof prefix) == 0
               ? bytes_after(address, sizeof prefix)
               : address;
}

bool tls_has_host(X509 *cert, const char *host)
{
    uint8_t raw[16];
    const struct bytes address = {raw, inet_pton(AF_INET, host, raw) == 1 ? 4
                                       : inet_pton(AF_INET6, host, raw) == 1
                                           ? 16
                                           : 0};
    GENERAL_NAMES *names =
        X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    bool found = false;
    for (int i = 0; !found && i < sk_GENERAL_NAME_num(names); i++) {
        int type;
        const struct bytes value =
            value_of(sk_GENERAL_NAME_value(names, i), &type);
        found = address.size > 0
                    ? type == GEN_IPADD &&
                          bytes_equal(unmapped(value), unmapped(address))
                    : type == GEN_DNS && matches_name(value, bytes_of(host));
    }
    GENERAL_NAMES_free(names);
    return found;
}
