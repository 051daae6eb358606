/* What `keelfs join` and the enrollment port read: tokens, fields, keys and
 * certificates. */

#include "lib/base/text.h"
#include "lib/pki/certificates.h"
#include "lib/pki/env_file.h"
#include "lib/pki/fields.h"
#include "lib/pki/recovery.h"
#include "lib/pki/sealed.h"
#include "tests/fuzz/fuzz.h"

/* From pki_ca_write(), for a CA of generation 2 that is used nowhere else.
 * Seeds are constants so that every run tries the same mutations. */
static const char ca_pem[] =
    "-----BEGIN PRIVATE KEY-----\n"
    "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgQiZom3IKZML8k7nE\n"
    "e7C6Sx0+97l4myhB0nqhuDafkuOhRANCAARdJzdHAR6Aw89fIdZ5PG1E7IGNnKol\n"
    "8MA5KXuN/v64cL2niSlyOl6wYJzrX+fqIh8nQT7iROCSqMwv3XyFB9pp\n"
    "-----END PRIVATE KEY-----\n"
    "-----BEGIN CERTIFICATE-----\n"
    "MIIBeTCCAR+gAwIBAgIBAjAKBggqhkjOPQQDAjAjMSEwHwYDVQQDDBhrZWVsZnMg\n"
    "Q0EgMiAzOTVkMzhlN2RmOTgwIBcNMjYxMjI2MDczOTMzWhgPMjA3NjEyMTMwODM5\n"
    "MzNaMCMxITAfBgNVBAMMGGtlZWxmcyBDQSAyIDM5NWQzOGU3ZGY5ODBZMBMGByqG\n"
    "SM49AgEGCCqGSM49AwEHA0IABF0nN0cBHoDDz18h1nk8bUTsgY2cqiXwwDkpe43+\n"
    "/rhwvaeJKXI6XrBgnOtf5+oiHydBPuJE4JKozC/dfIUH2mmjQjBAMA8GA1UdEwEB\n"
    "/wQFMAMBAf8wDgYDVR0PAQH/BAQDAgIEMB0GA1UdDgQWBBSdFpu6X1SJTrPTHVQE\n"
    "BrUxfId4qzAKBggqhkjOPQQDAgNIADBFAiEAsMW9dnjuda81e7BgeXJcSpDIfqCL\n"
    "0PCi4H/e51Wfla8CIBd64TcRzYjk+pynWG//Fq8Z3HvIqkYOafTJVklL7zG1\n"
    "-----END CERTIFICATE-----\n"
    "-----BEGIN CERTIFICATE-----\n"
    "MIIBeTCCAR+gAwIBAgIBATAKBggqhkjOPQQDAjAjMSEwHwYDVQQDDBhrZWVsZnMg\n"
    "Q0EgMSA0YWI2ZTA2ZGFkNjQwIBcNMjYxMjI2MDczOTMzWhgPMjA3NjEyMTMwODM5\n"
    "MzNaMCMxITAfBgNVBAMMGGtlZWxmcyBDQSAxIDRhYjZlMDZkYWQ2NDBZMBMGByqG\n"
    "SM49AgEGCCqGSM49AwEHA0IABLy7KbF6UPcm/3QppeZ3EAdp0UApvTg9BgXhh5uj\n"
    "UvlEIH/dcSwZ0MxrmnlIvfnOl83jDg1vdYp9ANBMldZ9T3OjQjBAMA8GA1UdEwEB\n"
    "/wQFMAMBAf8wDgYDVR0PAQH/BAQDAgIEMB0GA1UdDgQWBBS9aDFjPvIFzf6ISdDX\n"
    "URtdRj+qkjAKBggqhkjOPQQDAgNIADBFAiBcqfPU6bsf49dn3fmV3BiUEwc7Jgll\n"
    "dkDuc4vsdhL4YwIhAJh6E3djbLdEZuJJCbxhwbs45mD7C7VYlv8p6oAGFm0C\n"
    "-----END CERTIFICATE-----\n"
    "-----BEGIN CERTIFICATE-----\n"
    "MIIBqDCCAU+gAwIBAgIQdzxzvwiR5gR5RuIdXzH0xzAKBggqhkjOPQQDAjAjMSEw\n"
    "HwYDVQQDDBhrZWVsZnMgQ0EgMSA0YWI2ZTA2ZGFkNjQwIBcNMjYxMjI2MDczOTMz\n"
    "WhgPMjA3NjEyMTMwODM5MzNaMCMxITAfBgNVBAMMGGtlZWxmcyBDQSAyIDM5NWQz\n"
    "OGU3ZGY5ODBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABF0nN0cBHoDDz18h1nk8\n"
    "bUTsgY2cqiXwwDkpe43+/rhwvaeJKXI6XrBgnOtf5+oiHydBPuJE4JKozC/dfIUH\n"
    "2mmjYzBhMA8GA1UdEwEB/wQFMAMBAf8wDgYDVR0PAQH/BAQDAgIEMB0GA1UdDgQW\n"
    "BBSdFpu6X1SJTrPTHVQEBrUxfId4qzAfBgNVHSMEGDAWgBS9aDFjPvIFzf6ISdDX\n"
    "URtdRj+qkjAKBggqhkjOPQQDAgNHADBEAiBLCU/eHHSu7Xq3joYksRgDTFrZ3rJ/\n"
    "NDqTieKVd0o8fgIgagy1sWmLrUfxC7JoWBHGJgdSzdU+buDv+8o4wF9o+8Y=\n"
    "-----END CERTIFICATE-----\n";

/* A well-formed P-256 key that cannot be put into a certificate. */
static const char point_at_infinity[] =
    "3019301306072A8648CE3D020106082A8648CE3D03010703020000";

static void use_as_key(const char *key)
{
    if (pki_is_public_key(key)) {
        const struct pki_subject subject = {
            .name = "a", .key = key, .lifetime_s = 3600};
        struct buf out = {0};
        struct pki_ca *ca = pki_ca_parse(bytes_of(ca_pem));
        must(ca != NULL && pki_issue(ca, &subject, &out, NULL) == ST_OK);
        pki_ca_free(ca);
        buf_fini(&out);
    }
}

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
        (void)pki_ca_redate(ca);
        must(!pki_ca_redate(ca));
        pki_ca_free(pki_ca_new(ca, pki_ca_generation(ca) + 1));
    }
    pki_ca_free(ca);
    buf_fini(&out);
}

/* The input may hold both a recovery key and a CA that is sealed to it. */
static void use_for_recovery(struct bytes input)
{
    struct pki_recovery_key key;
    if (pki_recovery_key_parse(input, &key)) {
        must(pki_is_public_key(key.public_key));
        pki_ca_free(pki_ca_unseal(input, &key));
    }
}

static void use_as_sealed(struct bytes input)
{
    const struct bytes secret = bytes_of("secret");
    struct buf sealed = {0}, opened = {0};
    must(!pki_unseal(secret, input, &opened));
    if (input.size <= PKI_SEALED_SIZE_MAX) {
        pki_seal(secret, input, &sealed);
        must(pki_unseal(secret, buf_bytes(&sealed), &opened));
        must(bytes_equal(buf_bytes(&opened), input));
        must(!pki_unseal(bytes_of("other"), buf_bytes(&sealed), &opened));
        sealed.data[input.size * 7 % sealed.size] ^= 1;
        must(!pki_unseal(secret, buf_bytes(&sealed), &opened));
    }
    buf_fini(&sealed);
    buf_fini(&opened);
}

/* Any value that is written to a settings file is read back unchanged. */
static void settings(struct bytes input)
{
    struct buf text = {0}, changes = {0}, file = {0}, fields = {0};
    buf_append(&text, input);
    fields_set(&changes, "A", buf_text(&text));
    env_file_change("", &changes, &file);
    env_file_parse(buf_text(&file), &fields);
    must(fields_has(&fields, "A", buf_text(&text)));
    env_file_parse(buf_text(&text), &fields);
    env_file_change(buf_text(&text), &changes, &file);
    buf_fini(&text);
    buf_fini(&changes);
    buf_fini(&file);
    buf_fini(&fields);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    settings((struct bytes){data, size});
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
    use_as_key(fields_get(&fields, "key"));
    must(!pki_cert_name(input, name) || pki_is_name(name));
    must(pki_trusted_generation(input) >= 0);
    must(!pki_trusted_select(input, "", &text));
    use_as_ca(input);
    use_for_recovery(input);
    use_as_sealed(input);
    buf_fini(&fields);
    buf_fini(&text);
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    if (n == 0) {
        struct pki_token token = {.is_member = true, .id = "0123456789ab"};
        memset(token.secret, 'c', sizeof token.secret - 1);
        pki_hash(bytes_of(""), token.ca_hash);
        pki_token_write(&token, to);
    } else if (n == 1) {
        char key[PKI_KEY_SIZE];
        must(pki_key_public(bytes_of(ca_pem), key));
        fields_set(to, "id", "0123456789ab");
        fields_set(to, "key", key);
        fields_set_number(to, "port", 2380);
    } else if (n == 2) {
        buf_append(to, bytes_of(ca_pem));
    } else if (n == 3) {
        fields_set(to, "key", point_at_infinity);
    } else if (n == 4) {
        const struct pki_recovery_key key = pki_recovery_key_new();
        struct pki_ca *ca = pki_ca_parse(bytes_of(ca_pem));
        buf_puts(to, key.text);
        buf_puts(to, "\n");
        must(pki_ca_seal(ca, key.public_key, to));
        pki_ca_free(ca);
    }
    return n < 5;
}
