/* The parts of a lock record that the store and the API read. */

#include "lib/kv/locks.h"

#include "lib/base/codec.h"

#define DIGITS 16

/* Up to DIGITS hexadecimal digits; false: it is something else. */
static bool read_hex(struct bytes text, uint64_t *ret)
{
    *ret = 0;
    for (size_t i = 0; i < text.size; i++) {
        const uint8_t c = text.data[i];
        const bool is_digit = c >= '0' && c <= '9';
        if (i == DIGITS || (!is_digit && (c < 'a' || c > 'f'))) {
            return false;
        }
        *ret = *ret << 4 | (uint64_t)(is_digit ? c - '0' : c - 'a' + 10);
    }
    return text.size > 0;
}

bool kv_lock_key_read(struct bytes key, uint64_t *ret_file, int64_t *ret_lease)
{
    uint64_t lease = 0;
    const bool is_valid =
        kv_is_lock(key) && key.size == KV_LOCK_FILE_SIZE + DIGITS &&
        key.data[KV_LOCK_FILE_SIZE - 1] == '/' &&
        read_hex((struct bytes){key.data + KV_LOCKS_PREFIX.size, DIGITS},
                 ret_file) &&
        read_hex(bytes_after(key, KV_LOCK_FILE_SIZE), &lease);
    *ret_lease = (int64_t)lease;
    return is_valid;
}

struct kv_keys kv_lock_file_keys(struct bytes key,
                                 uint8_t end[KV_LOCK_FILE_SIZE])
{
    if (key.size < KV_LOCK_FILE_SIZE ||
        key.data[KV_LOCK_FILE_SIZE - 1] != '/') {
        return (struct kv_keys){.key = key};
    }
    memcpy(end, key.data, KV_LOCK_FILE_SIZE);
    end[KV_LOCK_FILE_SIZE - 1]++;
    return (struct kv_keys){{key.data, KV_LOCK_FILE_SIZE},
                            {end, KV_LOCK_FILE_SIZE}};
}

int64_t kv_lock_revision(struct bytes record)
{
    const struct bytes word = bytes_of("seen ");
    uint64_t revision;
    if (!bytes_starts_with(record, word) || record.size <= word.size + DIGITS ||
        !read_hex((struct bytes){record.data + word.size, DIGITS}, &revision)) {
        return 0;
    }
    return revision <= INT64_MAX ? (int64_t)revision : 0;
}

/* An attribute record of format 1 begins with the number, if it has one: tag 1,
 * size, varint (fs/core/attr_record.c). */
uint64_t kv_lock_file_number(uint64_t ino, struct bytes attrs)
{
    struct reader r = {.left = attrs};
    if (read_u8(&r) != 1 || read_varint(&r) != 1) {
        return ino;
    }
    struct reader field = {.left = read_sized(&r)};
    const uint64_t number = read_varint(&field);
    return reader_done(&field) && number != 0 ? number : ino;
}

bool kv_lock_is_in(struct bytes record, const struct kv_keys *scope)
{
    const struct bytes name = kv_lock_name(record);
    return name.size > 0 && keys_contain(scope, name);
}
