/* SHA-256 against the examples that NIST published, and coreutils. */

#include "lib/base/hash/sha256.h"

#include <openssl/evp.h>
#include <stdlib.h>

#include "lib/base/buf.h"
#include "lib/base/hash/sha1.h"
#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "tests/support/test.h"

static const char *hex(const uint8_t digest[SHA256_SIZE])
{
    static char text[2 * SHA256_SIZE + 1];
    for (size_t i = 0; i < SHA256_SIZE; i++) {
        (void)snprintf(text + 2 * i, 3, "%02x", digest[i]);
    }
    return text;
}

static const char *digest_of(struct bytes b, size_t step)
{
    struct sha256 s;
    uint8_t digest[SHA256_SIZE];
    sha256_init(&s);
    while (b.size > 0) {
        const size_t part = b.size < step ? b.size : step;
        sha256_add(&s, (struct bytes){b.data, part});
        b = bytes_after(b, part);
    }
    sha256_end(&s, digest);
    return hex(digest);
}

/* NIST's "SHA-256 example values" and the empty message. */
TEST(sha256, the_published_examples)
{
    EXPECT_TEXT(
        digest_of(BYTES_NONE, 1),
        "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    EXPECT_TEXT(
        digest_of(bytes_of("abc"), 1),
        "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    EXPECT_TEXT(
        digest_of(bytes_of("abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomn"
                           "opnopq"),
                  64),
        "248d6a61d20638b8e5c026930c3e6039a33ce45964ff2167f6ecedd419db06c1");
    char *million = malloc(1000000);
    memset(million, 'a', 1000000);
    EXPECT_TEXT(
        digest_of((struct bytes){(const uint8_t *)million, 1000000}, 999),
        "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0");
    free(million);
}

/* The padding has edges at 55, 56 and 64 bytes; how the bytes come must not
 * matter. */
TEST(sha256, cuts_do_not_show)
{
    uint8_t data[200];
    struct prng prng;
    prng_init(&prng, test_seed());
    prng_fill(&prng, data, sizeof data);
    for (size_t size = 0; size <= sizeof data; size++) {
        char whole[2 * SHA256_SIZE + 1];
        const struct bytes b = {data, size};
        (void)snprintf(whole, sizeof whole, "%s", digest_of(b, sizeof data));
        for (size_t step = 1; step < 70; step += 3) {
            EXPECT_TEXT(digest_of(b, step), whole);
        }
    }
}

/* Lengths around the edges, as sha256sum has them. */
TEST(sha256, the_padding_of_every_length)
{
    if (system("command -v sha256sum >/dev/null") != 0) {
        SKIP("sha256sum is not installed");
    }
    for (int size = 50; size <= 70; size++) {
        char command[128], theirs[65] = "";
        char data[80];
        memset(data, 'x', sizeof data);
        (void)snprintf(command, sizeof command,
                       "printf 'x%%.0s' $(seq %d) | sha256sum", size);
        FILE *f = popen(command, "r");
        must(f != NULL);
        EXPECT(fgets(theirs, sizeof theirs, f) != NULL);
        (void)pclose(f);
        EXPECT_TEXT(
            digest_of((struct bytes){(const uint8_t *)data, (size_t)size}, 7),
            theirs);
    }
}

/* Users keep the state inside other structures, and never release it. */
TEST(sha256, a_copied_state_continues_independently)
{
    struct sha256 original, copy;
    uint8_t digest[SHA256_SIZE];
    sha256_init(&original);
    sha256_add(&original, bytes_of("ab"));
    copy = original;
    sha256_add(&original, bytes_of("abandoned"));
    sha256_add(&copy, BYTES_NONE);
    sha256_add(&copy, bytes_of("c"));
    sha256_end(&copy, digest);
    EXPECT_TEXT(
        hex(digest),
        "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
}

/* An openssl.cnf can set default properties that no provider has.  Member IDs
 * and the owners of leases must not depend on that. */
TEST(sha256, digests_need_no_openssl_provider)
{
    uint8_t digest[SHA256_SIZE], shorter[SHA1_SIZE];
    must(EVP_set_default_properties(NULL, "provider=absent") == 1);
    const int by_evp = EVP_Digest("abc", 3, digest, NULL, EVP_sha256(), NULL);
    sha256(bytes_of("abc"), digest);
    sha1(bytes_of("abc"), shorter);
    must(EVP_set_default_properties(NULL, "") == 1);
    EXPECT_INT(by_evp, 0);
    EXPECT_TEXT(
        hex(digest),
        "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    EXPECT(memcmp(shorter, "\xa9\x99\x3e\x36\x47\x06\x81\x6a", 8) == 0);
}
