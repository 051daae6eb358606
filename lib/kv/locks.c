/* Parses the parts of a lock record that the store and the API use. */

#include "lib/kv/locks.h"

#include "lib/base/codec.h"

#define DIGITS 16

/* Parses 1 to DIGITS lowercase hexadecimal digits, and nothing else. */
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

static bool take_word(struct bytes *from, const char *word)
{
    const struct bytes w = bytes_of(word);
    const bool found = bytes_starts_with(*from, w);
    *from = bytes_after(*from, found ? w.size : 0);
    return found;
}

/* Consumes a line of `count` hexadecimal numbers, separated by spaces. */
static bool take_numbers(struct bytes *from, size_t count, uint64_t *ret)
{
    for (size_t i = 0; i < count; i++) {
        const uint8_t end = i + 1 < count ? ' ' : '\n';
        size_t size = 0;
        while (size < from->size && from->data[size] != end) {
            size++;
        }
        if (size == from->size ||
            !read_hex((struct bytes){from->data, size}, &ret[i])) {
            return false;
        }
        *from = bytes_after(*from, size + 1);
    }
    return true;
}

static bool take_lock(struct bytes *from)
{
    enum { OWNER, START, END, PID, ARRIVAL, COUNT };
    uint64_t n[COUNT];
    return (take_word(from, "flock ") || take_word(from, "fcntl ") ||
            take_word(from, "mmap ")) &&
           (take_word(from, "read ") || take_word(from, "write ")) &&
           take_numbers(from, COUNT, n) && n[START] <= n[END] &&
           n[END] <= INT64_MAX;
}

bool kv_lock_is_well_formed(struct bytes record)
{
    uint64_t number = 0;
    if (record.size > KV_LOCK_RECORD_MAX ||
        (take_word(&record, "seen ") && !take_numbers(&record, 1, &number))) {
        return false;
    }
    (void)take_word(&record, "all\n");
    if (take_word(&record, "member ") && !take_numbers(&record, 1, &number)) {
        return false;
    }
    while (take_word(&record, "has ") || take_word(&record, "waits ")) {
        if (!take_lock(&record)) {
            return false;
        }
    }
    return take_word(&record, "name ") && record.size > 0;
}

/* An attribute record begins with its format, 1. If it has an inode number,
 * that is the first field: tag 1, a size, and a varint
 * (lib/kv/attr_record.c). */
uint64_t kv_recorded_number(struct bytes attrs, struct bytes *ret_rest)
{
    struct reader r = {.left = attrs};
    if (read_u8(&r) != 1 || read_varint(&r) != 1) {
        return 0;
    }
    struct reader field = {.left = read_sized(&r)};
    const uint64_t number = read_varint(&field);
    if (ret_rest != NULL) {
        *ret_rest = r.left;
    }
    return reader_done(&field) ? number : 0;
}

uint64_t kv_lock_file_number(uint64_t ino, struct bytes attrs)
{
    const uint64_t number = kv_recorded_number(attrs, NULL);
    return number != 0 ? number : ino;
}

bool kv_lock_is_in(struct bytes record, const struct kv_keys *scope)
{
    const struct bytes name = kv_lock_name(record);
    return name.size > 0 && keys_contain(scope, name);
}
