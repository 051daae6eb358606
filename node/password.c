/* Password hashing with libxcrypt's bcrypt. */

#include "node/password.h"

#include <crypt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/hash/sha256.h"
#include "lib/base/must.h"
#include "lib/base/text.h"

#define SALT_AT   7 /* after "$2b$10$" */
#define SALT_SIZE 22

/* Converts the password to the C string that libxcrypt requires. A password
 * that contains a NUL byte is replaced by the byte 0xff, which never occurs in
 * UTF-8, followed by the password's salted SHA-256 in hexadecimal. */
static void key_of(struct bytes password, const char *setting,
                   char ret[PASSWORD_SIZE_MAX + 1])
{
    must(password.size <= PASSWORD_SIZE_MAX);
    memset(ret, 0, PASSWORD_SIZE_MAX + 1);
    if (password.size > 0) {
        memcpy(ret, password.data, password.size);
    }
    if (strlen(ret) == password.size) {
        return;
    }
    struct sha256 sha;
    uint8_t digest[SHA256_SIZE];
    sha256_init(&sha);
    sha256_add(&sha,
               (struct bytes){(const uint8_t *)setting + SALT_AT, SALT_SIZE});
    sha256_add(&sha, password);
    sha256_end(&sha, digest);
    ret[0] = '\xff';
    for (size_t i = 0; i < sizeof digest; i++) {
        (void)snprintf(ret + 1 + 2 * i, 3, "%02x", digest[i]);
    }
    explicit_bzero(&sha, sizeof sha);
    explicit_bzero(digest, sizeof digest);
}

/* Computes the bcrypt hash. `setting` gives the cost and salt, and may be a
 * whole hash. Returns false if `setting` is invalid. */
static bool hash(struct bytes password, const char *setting,
                 char ret[PASSWORD_HASH_SIZE])
{
    struct crypt_data *data = xcalloc(1, sizeof *data); /* 32 KiB */
    char key[PASSWORD_SIZE_MAX + 1];
    key_of(password, setting, key);
    const char *text = crypt_r(key, setting, data);
    explicit_bzero(key, sizeof key);
    const bool good = text != NULL && strlen(text) == PASSWORD_HASH_SIZE - 1 &&
                      text[0] == '$';
    if (good) {
        memcpy(ret, text, PASSWORD_HASH_SIZE);
    }
    explicit_bzero(data, sizeof *data);
    free(data);
    return good;
}

enum status password_hash(struct bytes password, int cost,
                          char ret[PASSWORD_HASH_SIZE])
{
    char setting[CRYPT_GENSALT_OUTPUT_SIZE];
    if (crypt_gensalt_rn("$2b$", (unsigned long)cost, NULL, 0, setting,
                         sizeof setting) == NULL) {
        return ST_IO;
    }
    return hash(password, setting, ret) ? ST_OK : ST_IO;
}

/* Compares in constant time. */
static bool is_equal(const char *a, const char *b, size_t size)
{
    unsigned difference = 0;
    for (size_t i = 0; i < size; i++) {
        difference |= (unsigned char)a[i] ^ (unsigned char)b[i];
    }
    return difference == 0;
}

bool password_is(struct bytes password, const char *known, int cost)
{
    char setting[PASSWORD_HASH_SIZE], made[PASSWORD_HASH_SIZE];
    if (strlen(known) != sizeof setting - 1 || strncmp(known, "$2", 2) != 0) {
        (void)!password_hash(password, cost, made);
        return false;
    }
    /* Go's "$2a$" is what others call "$2b$"; libxcrypt's "$2a$" differs from
     * both for some passwords. */
    memcpy(setting, known, sizeof setting);
    setting[2] = 'b';
    return hash(password, setting, made) &&
           is_equal(made + 4, known + 4, sizeof made - 4);
}

int password_cost(struct bytes known)
{
    uint64_t cost = 0;
    /* A hash begins like "$2a$10$". */
    return known.size == PASSWORD_HASH_SIZE - 1 &&
                   text_number((struct bytes){known.data + 4, 2}, 10,
                               PASSWORD_COST_MAX, &cost)
               ? (int)cost
               : 0;
}
