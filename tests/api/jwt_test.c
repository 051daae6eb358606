/* JSON web tokens, checked against openssl's tools and RFC 7515, and tokens
 * that must be rejected. */

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "api/auth/auth.h"
#include "lib/base/must.h"
#include "rig.h"

#define NOW INT64_C(1800000000)

static const char *directory;

static const char *path(const char *name)
{
    static char text[2][300];
    static unsigned turn;
    char *to = text[turn++ % 2];
    (void)snprintf(to, sizeof text[0], "%s/%s", directory, name);
    return to;
}

static void keep(const char *name, const char *text)
{
    FILE *f = fopen(path(name), "w");
    must(f != NULL);
    must(fputs(text, f) >= 0);
    must(fclose(f) == 0);
}

static void begin(void)
{
    directory = test_directory();
}

static void run(const char *format, const char *a, const char *b)
{
    char command[512];
    (void)snprintf(command, sizeof command, format, a, b);
    /* NOLINTNEXTLINE(cert-env33-c): the commands are this file's own */
    EXPECT_INT(system(command), 0);
}

static struct jwt *open_with(const char *method, const char *key,
                             const char *file)
{
    char options[256];
    struct jwt *j = NULL;
    struct fault fault = {{0}};
    (void)snprintf(options, sizeof options, "sign-method=%s,%s=%s,ttl=1m",
                   method, key, path(file));
    const enum status st = jwt_new(options, &j, &fault);
    EXPECT_TEXT(fault.text, "");
    EXPECT_INT(st, ST_OK);
    return j;
}

static bool verifies(const struct jwt *j, struct bytes token, int64_t now_s)
{
    struct buf name = {0};
    struct jwt_claims claims;
    const bool good = jwt_verify(j, token, now_s, &name, &claims);
    if (good) {
        EXPECT(bytes_equal(claims.user, bytes_of("al\"ice/é")));
        EXPECT_INT(claims.revision, 7);
        EXPECT_INT(claims.until_s, NOW + 60);
    }
    buf_fini(&name);
    return good;
}

/* Danger: with some signing method, every token is rejected, or every token is
 * accepted. */
TEST(jwt, every_method_signs_what_the_public_key_verifies)
{
    static const struct {
        const char *method, *make;
    } rows[] = {
        {"RS256", "openssl genpkey -quiet -algorithm RSA -out %s"},
        {"PS384", "openssl genpkey -quiet -algorithm RSA -out %s"},
        {"ES256", "openssl ecparam -genkey -name prime256v1 -noout -out %s"},
        {"ES384", "openssl ecparam -genkey -name secp384r1 -noout -out %s"},
        {"ES512", "openssl ecparam -genkey -name secp521r1 -noout -out %s"},
        {"EdDSA", "openssl genpkey -algorithm ED25519 -out %s"},
        {"HS256", "head -c 32 /dev/urandom > %s"},
    };
    begin();
    for (size_t i = 0; i < count_of(rows); i++) {
        struct buf token = {0};
        const bool is_secret = rows[i].method[0] == 'H';
        run(rows[i].make, path("key"), "");
        if (!is_secret) {
            run("openssl pkey -in %s -pubout -out %s", path("key"),
                path("pub"));
        }
        struct jwt *signs = open_with(rows[i].method, "priv-key", "key");
        struct jwt *reads = is_secret
                                ? open_with(rows[i].method, "priv-key", "key")
                                : open_with(rows[i].method, "pub-key", "pub");
        EXPECT_INT(jwt_sign(signs, bytes_of("al\"ice/é"), 7, NOW, &token),
                   ST_OK);
        EXPECT(verifies(signs, buf_bytes(&token), NOW));
        EXPECT(verifies(reads, buf_bytes(&token), NOW + 59));
        EXPECT(!verifies(reads, buf_bytes(&token), NOW + 60));
        for (size_t at = 0; at < token.size; at += 1 + token.size / 40) {
            const uint8_t was = token.data[at];
            token.data[at] = was == 'A' ? 'B' : 'A';
            EXPECT(!verifies(reads, buf_bytes(&token), NOW));
            token.data[at] = was;
            EXPECT(!verifies(reads, (struct bytes){token.data, at}, NOW));
        }
        if (!is_secret) {
            struct buf none = {0};
            EXPECT_INT(jwt_sign(reads, bytes_of("a"), 7, NOW, &none),
                       ST_UNSUPPORTED);
            buf_fini(&none);
        }
        buf_fini(&token);
        jwt_free(signs);
        jwt_free(reads);
    }
}

/* Danger: the sender of a token chooses how it is verified: not at all, or with
 * the public key as a secret. This token is {"alg":"none"} without a
 * signature. */
TEST(jwt, the_token_does_not_choose_its_method)
{
    begin();
    keep("key", "secret");
    struct jwt *j = open_with("HS256", "priv-key", "key");
    EXPECT(!verifies(j,
                     bytes_of("eyJhbGciOiJub25lIn0."
                              "eyJleHAiOjE4MDAwMDAwNjAsInJldmlzaW9uIjo3LCJ1c2"
                              "VybmFtZSI6InJvb3QifQ."),
                     NOW));
    jwt_free(j);
}

TEST(jwt, options_that_cannot_be_meant_are_refused)
{
    static const struct {
        const char *options, *why;
    } rows[] = {
        {"", "is unknown"},
        {"ttl=5m", "needs sign-method"},
        {"sign-method=none", "needs sign-method"},
        {"sign-method=RS256", "needs priv-key=FILE or pub-key=FILE"},
        {"sign-method=HS256,pub-key=x", "needs priv-key=FILE"},
        {"sign-method=RS256,ttl=5", "ttl is '5'"},
        {"sign-method=RS256,sign-method=RS256", "given twice"},
        {"sign-method=RS256,priv-key=/nowhere/key",
         "cannot read the private key"},
    };
    for (size_t i = 0; i < count_of(rows); i++) {
        struct jwt *j = NULL;
        struct fault fault = {{0}};
        EXPECT(jwt_new(rows[i].options, &j, &fault) != ST_OK);
        EXPECT(strstr(fault.text, rows[i].why) != NULL);
    }
    begin();
    struct jwt *j = NULL;
    struct fault fault = {{0}};
    char options[256];
    run("openssl genpkey -algorithm ED25519 -out %s", path("key"), "");
    (void)snprintf(options, sizeof options, "sign-method=RS256,priv-key=%s",
                   path("key"));
    EXPECT_INT(jwt_new(options, &j, &fault), ST_INVALID);
    EXPECT(strstr(fault.text, "has no private key for RS256") != NULL);
}
