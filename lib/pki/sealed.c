/* A sealed message is a random IV, the ciphertext and the tag. */

#include "lib/pki/sealed.h"

#include <openssl/evp.h>
#include <openssl/rand.h>

#include "lib/base/hash/sha256.h"

#define IV_SIZE  12
#define TAG_SIZE 16

static EVP_CIPHER_CTX *cipher_new(struct bytes secret, const uint8_t *iv,
                                  bool encrypts)
{
    uint8_t key[SHA256_SIZE];
    sha256(secret, key);
    EVP_CIPHER_CTX *c = EVP_CIPHER_CTX_new();
    must(c != NULL);
    must(EVP_CipherInit_ex(c, EVP_aes_256_gcm(), NULL, key, iv, encrypts) == 1);
    return c;
}

void pki_seal(struct bytes secret, struct bytes message, struct buf *ret)
{
    int size;
    must(message.size <= PKI_SEALED_SIZE_MAX);
    buf_resize(ret, IV_SIZE + message.size + TAG_SIZE);
    uint8_t *text = ret->data + IV_SIZE, *tag = text + message.size;
    must(RAND_bytes(ret->data, IV_SIZE) == 1);
    EVP_CIPHER_CTX *c = cipher_new(secret, ret->data, true);
    must(message.size == 0 || EVP_CipherUpdate(c, text, &size, message.data,
                                               (int)message.size) == 1);
    must(EVP_CipherFinal_ex(c, tag, &size) == 1);
    must(EVP_CIPHER_CTX_ctrl(c, EVP_CTRL_GCM_GET_TAG, TAG_SIZE, tag) == 1);
    EVP_CIPHER_CTX_free(c);
}

bool pki_unseal(struct bytes secret, struct bytes sealed, struct buf *ret)
{
    uint8_t tag[TAG_SIZE];
    int size;
    buf_clear(ret);
    if (sealed.size < IV_SIZE + TAG_SIZE ||
        sealed.size > IV_SIZE + PKI_SEALED_SIZE_MAX + TAG_SIZE) {
        return false;
    }
    buf_resize(ret, sealed.size - IV_SIZE - TAG_SIZE);
    memcpy(tag, sealed.data + IV_SIZE + ret->size, TAG_SIZE);
    EVP_CIPHER_CTX *c = cipher_new(secret, sealed.data, false);
    const bool is_authentic =
        (ret->size == 0 ||
         EVP_CipherUpdate(c, ret->data, &size, sealed.data + IV_SIZE,
                          (int)ret->size) == 1) &&
        EVP_CIPHER_CTX_ctrl(c, EVP_CTRL_GCM_SET_TAG, TAG_SIZE, tag) == 1 &&
        EVP_CipherFinal_ex(c, tag, &size) == 1;
    EVP_CIPHER_CTX_free(c);
    if (!is_authentic) {
        buf_clear(ret);
    }
    return is_authentic;
}
