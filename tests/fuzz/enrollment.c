/* What `keelfs join` and the enrollment port read: tokens, fields, keys and
 * certificates. */

#include "lib/pki/certificates.h"
#include "lib/pki/fields.h"
#include "tests/fuzz/fuzz.h"

static void use_as_ca(struct bytes input)
{
    char key[PKI_KEY_SIZE];
    struct buf out = {0};
    struct pki_ca *ca = pki_ca_parse(input);
    if (ca != NULL && pki_key_public(input, key)) {
        const struct pki_subject subject = {
            .name = "a", .key = key, .hosts = "b,::1", .lifetime_s = 3600};
        must(pki_issue(ca, &subject, &out, NULL) == ST_OK);
        must(pki_is_current(ca, &subject, buf_bytes(&out)));
        must(!pki_is_current(ca, &subject, input));
        pki_ca_free(pki_ca_new(ca, pki_ca_generation(ca) + 1));
    }
    pki_ca_free(ca);
    buf_fini(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes input = {data, size};
    char name[PKI_NAME_SIZE];
    struct buf fields = {0}, text = {0};
    struct pki_token token;
    if (pki_token_parse(input, &token)) {
        pki_token_write(&token, &text);
        must(pki_is_id(token.id));
        must(memmem(data, size, text.data, text.size) != NULL);
    }
    buf_append(&fields, input);
    fuzz_touch(bytes_of(fields_get(&fields, "id")));
    must(fields_number(&fields, "port") >= 0);
    (void)pki_is_public_key(fields_get(&fields, "key"));
    must(!pki_cert_name(input, name) || pki_is_name(name));
    must(pki_trusted_generation(input) >= 0);
    must(!pki_trusted_select(input, "", &text));
    use_as_ca(input);
    buf_fini(&fields);
    buf_fini(&text);
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    if (n == 0) {
        struct pki_token token = pki_token_new(true);
        pki_hash(bytes_of(""), token.ca_hash);
        pki_token_write(&token, to);
    } else if (n == 1) {
        char key[PKI_KEY_SIZE];
        struct buf pem = {0};
        pki_key_new(&pem);
        must(pki_key_public(buf_bytes(&pem), key));
        buf_fini(&pem);
        fields_set(to, "id", "0123456789ab");
        fields_set(to, "key", key);
        fields_set_number(to, "port", 2380);
    } else if (n == 2) {
        struct pki_ca *first = pki_ca_new(NULL, 1);
        struct pki_ca *second = pki_ca_new(first, 2);
        pki_ca_write(second, to);
        pki_ca_free(first);
        pki_ca_free(second);
    }
    return n < 3;
}
