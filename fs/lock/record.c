/* Encodes and parses the keys and values of lock records. */

#include "fs/lock/record.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/must.h"

#define DIGITS 16

static void add_number(struct buf *to, const char *format, uint64_t number)
{
    char text[DIGITS + 2];
    const int size = snprintf(text, sizeof text, format, number);
    must(size > 0 && (size_t)size < sizeof text);
    buf_append(to, (struct bytes){(const uint8_t *)text, (size_t)size});
}

/* Consumes a hexadecimal number and the byte `end` after it. Returns false if
 * there is no such number. */
static bool take_number(struct bytes *from, uint8_t end, uint64_t *ret)
{
    uint64_t number = 0;
    size_t i = 0;
    for (; i < from->size && from->data[i] != end; i++) {
        const uint8_t c = from->data[i];
        const bool digit = c >= '0' && c <= '9';
        if (i == DIGITS || (!digit && (c < 'a' || c > 'f'))) {
            return false;
        }
        number = number << 4 | (uint64_t)(digit ? c - '0' : c - 'a' + 10);
    }
    if (i == 0 || i == from->size) {
        return false;
    }
    *from = bytes_after(*from, i + 1);
    *ret = number;
    return true;
}

void fs_lock_key(uint64_t file, uint64_t session, struct buf *ret)
{
    buf_clear(ret);
    buf_append(ret, FS_LOCKS_PREFIX);
    add_number(ret, "%016" PRIx64 "/", file);
    if (session != 0) {
        add_number(ret, "%016" PRIx64, session);
    }
}

bool fs_lock_key_parse(struct bytes key, uint64_t *ret_file,
                       uint64_t *ret_session)
{
    int64_t lease;
    const bool is_valid = kv_lock_key_read(key, ret_file, &lease);
    *ret_session = (uint64_t)lease;
    return is_valid;
}

static void write_lock(struct buf *to, const char *what,
                       const struct fs_lock *l)
{
    buf_append(to, bytes_of(what));
    buf_append(to, bytes_of(fs_lock_kind_name(l->kind)));
    buf_append(to, bytes_of(l->exclusive ? " write " : " read "));
    add_number(to, "%" PRIx64 " ", l->owner);
    add_number(to, "%" PRIx64 " ", l->start);
    add_number(to, "%" PRIx64 " ", l->end);
    add_number(to, "%" PRIx64 " ", l->pid);
    add_number(to, "%" PRIx64 "\n", l->arrival);
}

void fs_lock_record_write(const struct fs_lock_record *r, struct buf *ret)
{
    buf_clear(ret);
    if (r->seen > 0) {
        buf_append(ret, bytes_of("seen "));
        add_number(ret, "%016" PRIx64 "\n", (uint64_t)r->seen);
    }
    if (r->all) {
        buf_append(ret, bytes_of("all\n"));
    }
    buf_append(ret, bytes_of("member "));
    add_number(ret, "%" PRIx64 "\n", r->member);
    for (size_t i = 0; i < r->held.count; i++) {
        write_lock(ret, "has ", &r->held.locks[i]);
    }
    for (size_t i = 0; i < r->waits.count; i++) {
        write_lock(ret, "waits ", &r->waits.locks[i]);
    }
    buf_append(ret, bytes_of("name "));
    buf_append(ret, r->name);
}

static size_t digits_of(uint64_t number)
{
    return (size_t)(67 - __builtin_clzll(number | 1)) / 4;
}

size_t fs_lock_record_size_max(const struct fs_lock_record *r)
{
    size_t size = FS_LOCK_LINE_MAX + r->name.size;
    for (size_t i = 0; i < r->held.count; i++) {
        const struct fs_lock *l = &r->held.locks[i];
        size += strlen("has fcntl read     \n") + l->exclusive +
                digits_of(l->owner) + digits_of(l->start) + digits_of(l->end) +
                digits_of(l->pid) + digits_of(l->arrival);
    }
    return size;
}

static bool take_word(struct bytes *from, const char *word)
{
    const struct bytes w = bytes_of(word);
    if (!bytes_starts_with(*from, w)) {
        return false;
    }
    *from = bytes_after(*from, w.size);
    return true;
}

static bool read_lock(struct bytes *from, struct fs_lock *ret)
{
    uint64_t pid = 0;
    *ret = (struct fs_lock){.kind = FS_LOCK_WHOLE};
    if (take_word(from, "mmap ")) {
        ret->kind = FS_LOCK_MAPPING;
    } else if (!take_word(from, "flock ")) {
        ret->kind = FS_LOCK_RANGE;
        if (!take_word(from, "fcntl ")) {
            return false;
        }
    }
    ret->exclusive = take_word(from, "write ");
    if ((!ret->exclusive && !take_word(from, "read ")) ||
        !take_number(from, ' ', &ret->owner) ||
        !take_number(from, ' ', &ret->start) ||
        !take_number(from, ' ', &ret->end) || !take_number(from, ' ', &pid) ||
        !take_number(from, '\n', &ret->arrival)) {
        return false;
    }
    ret->pid = (uint32_t)pid;
    return ret->start <= ret->end && ret->end <= FS_LOCK_END;
}

static void skip_line(struct bytes *from)
{
    while (from->size > 0 && from->data[0] != '\n') {
        *from = bytes_after(*from, 1);
    }
    *from = from->size > 0 ? bytes_after(*from, 1) : *from;
}

void fs_lock_record_read(struct bytes value, struct fs_lock_record *ret)
{
    struct fs_lock lock;
    must(ret->held.count == 0 && ret->waits.count == 0);
    while (value.size > 0) {
        if (take_word(&value, "name ")) {
            ret->name = value;
            return;
        }
        if (take_word(&value, "all\n")) {
            ret->all = true;
        } else if (take_word(&value, "has ") && read_lock(&value, &lock)) {
            fs_lock_table_add(&ret->held, &lock);
        } else if (take_word(&value, "waits ") && read_lock(&value, &lock)) {
            fs_lock_table_add(&ret->waits, &lock);
        } else if (!take_word(&value, "member ") ||
                   !take_number(&value, '\n', &ret->member)) {
            skip_line(&value);
        }
    }
}
