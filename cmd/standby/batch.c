#include "cmd/standby/batch.h"

#include <stdlib.h>
#include <string.h>

#include "cmd/standby/leases.h"
#include "cmd/standby/standby_checks.h"
#include "lib/base/arena.h"
#include "lib/base/array.h"
#include "lib/base/codec.h"
#include "lib/base/hash/sha256.h"
#include "lib/kv/attr_record.h"
#include "lib/kv/locks.h"
#include "lib/proto/extension.h"
#include "lib/proto/wire.h"

/* Changes of different revisions share a transaction up to this size. */
#define BATCH_BYTES ((size_t)1 << 20)
/* A transaction is not even tried if its other values, apart from the largest,
 * exceed this size. */
#define TXN_BYTES_MAX ((size_t)16 << 20)

enum { SUCCESS = 2, PUT = 2, DELETE_RANGE = 3, KEY = 1, VALUE = 2, LEASE = 3 };

struct change {
    struct bytes key, value, attrs; /* in the batch's arena */
    int64_t lease;
    bool is_deletion;
};

static struct {
    struct change *changes;
    size_t count, capacity;
    size_t earlier_count; /* so many changes belong to earlier revisions */
    size_t size_bytes, ops_max;
    struct arena arena;
    uint64_t total;
} batch;

void batch_set_ops_max(size_t count)
{
    batch.ops_max = count > 0 ? count : 1;
}

uint64_t batch_total(void)
{
    return batch.total;
}

bool batch_has_room(size_t count, size_t size_bytes)
{
    return batch.count + count <= batch.ops_max &&
           batch.size_bytes + size_bytes <= BATCH_BYTES;
}

bool batch_is_empty(void)
{
    return batch.count == 0;
}

void batch_next_revision(void)
{
    batch.earlier_count = batch.count;
}

/* --- attribute records --- */

bool batch_is_marker(struct bytes name)
{
    const struct bytes key =
        name.size > 0 ? name : sites.prefix[SITE_DESTINATION];
    return key.size > 0 && key.data[key.size - 1] == '/';
}

/* A copy needs an inode number of its own, because the source's may be in use
 * at the destination. It stays the same until the name gets another file. */
static uint64_t number_for(const struct kv_item *item)
{
    uint8_t digest[SHA256_SIZE], identity[16];
    struct sha256 hash;
    put_u64(identity, (uint64_t)item->create_revision);
    put_u64(identity + 8, kv_lock_file_number(item->ino, item->attrs));
    sha256_init(&hash);
    sha256_add(&hash, (struct bytes){identity, sizeof identity});
    sha256_add(&hash, sites.prefix[SITE_DESTINATION]);
    sha256_add(&hash, item->key);
    sha256_end(&hash, digest);
    return KV_CHOSEN_NUMBER_MIN + get_u64(digest) % KV_CHOSEN_NUMBER_MIN;
}

/* Appends the record of an item's copy. It states the times that the source
 * derives from its commits. Its ctime is the commit time of the source's
 * version, so the copies of two versions never have the same record. */
static void write_record(const struct kv_item *item, const struct kv_link *link,
                         struct buf *to)
{
    const uint32_t times = FS_GIVEN_TIMES | FS_GIVEN_WRITTEN;
    scoped_buf record = {0};
    struct fs_record r;
    (void)fs_record_read(item->attrs, &r); /* a damaged one counts as empty */
    if (batch_is_marker(item->key)) {
        r.given &= ~times;
    } else if ((r.given & FS_GIVEN_TIMES) == 0 || r.sum != item->value_sum ||
               item->attrs_older) {
        r.given |= times;
        r.mtime_ns = item->written_ns != 0 ? item->written_ns : item->mtime_ns;
        r.atime_ns = r.mtime_ns;
        r.sum = item->value_sum;
    }
    r.changed_ns = item->mtime_ns;
    r.raises = 0;
    r.version = 0;
    fs_record_write(&r, &record);
    kv_link_write(buf_bytes(&record), link, to);
}

/* A lease belongs to one name, but a hard-linked file is copied as a whole. */
static int64_t carried_lease(const struct kv_item *item)
{
    return standby_is_on() && kv_item_link(item).count <= 1 ? item->lease : 0;
}

bool batch_is_copy(const struct kv_item *source,
                   const struct kv_item *destination)
{
    const struct kv_link none = {0};
    scoped_buf wanted = {0}, found = {0};
    write_record(source, &none, &wanted);
    kv_link_write(destination->attrs, &none, &found);
    return source->value_size == destination->value_size &&
           source->value_sum == destination->value_sum &&
           destination->lease == leases_twin(carried_lease(source)) &&
           !destination->attrs_older &&
           bytes_equal(buf_bytes(&wanted), buf_bytes(&found));
}

/* --- collecting changes --- */

static void add(struct bytes name, struct change c)
{
    scoped_buf key = {0};
    size_t i = 0;
    (void)site_key(SITE_DESTINATION, name, &key);
    c.key = arena_copy(&batch.arena, buf_bytes(&key));
    c.value = arena_copy(&batch.arena, c.value);
    c.attrs = arena_copy(&batch.arena, c.attrs);
    batch.size_bytes += c.key.size + c.value.size + c.attrs.size;
    while (i < batch.earlier_count &&
           !bytes_equal(batch.changes[i].key, c.key)) {
        i++;
    }
    if (i == batch.earlier_count) {
        array_grow(batch.changes, batch.count, batch.capacity);
        i = batch.count++;
    }
    batch.changes[i] = c;
}

void batch_put(const struct kv_item *item, const struct kv_link *in_place)
{
    scoped_buf attrs = {0};
    if (sites.has_records) {
        const struct kv_link alone = {
            .number = batch_is_marker(item->key) ? 0 : number_for(item)};
        write_record(item, in_place != NULL ? in_place : &alone, &attrs);
    }
    add(item->key, (struct change){.value = item->value,
                                   .attrs = buf_bytes(&attrs),
                                   .lease = leases_park(carried_lease(item))});
}

void batch_close(struct bytes name)
{
    const struct fs_record r = {.given = FS_GIVEN_MODE | FS_GIVEN_UID,
                                .mode = 0700};
    scoped_buf attrs = {0};
    fs_record_write(&r, &attrs);
    add(name, (struct change){.attrs = buf_bytes(&attrs)});
}

void batch_delete(struct bytes name)
{
    add(name, (struct change){.is_deletion = true});
}

/* --- committing --- */

static void write_change(struct buf *txn, const struct change *c)
{
    standby_guard(txn, c->key);
    const size_t op = wire_begin(txn, SUCCESS);
    const size_t request = wire_begin(txn, c->is_deletion ? DELETE_RANGE : PUT);
    wire_add_bytes(txn, KEY, c->key);
    wire_add_bytes(txn, VALUE, c->value);
    wire_add_number(txn, LEASE, (uint64_t)c->lease);
    wire_add_number(txn, EXTENSION, c->attrs.size > 0);
    wire_add_bytes(txn, EXTENSION_ATTRS, c->attrs);
    wire_end(txn, request);
    wire_end(txn, op);
}

/* The destination's size limit is unknown here, so a transaction that is
 * rejected as too large is split in halves. */
static void send_changes(const struct change *changes, size_t count,
                         bool is_final)
{
    struct buf txn = {0};
    size_t first = 0;
    /* Only the first large value may exceed the size limit of a request. */
    for (size_t i = 1; sites.has_records && i < count; i++) {
        first = changes[i].value.size > BATCH_BYTES / 16 &&
                        changes[i].value.size > changes[first].value.size
                    ? i
                    : first;
    }
    for (size_t i = 0; i < count; i++) {
        write_change(&txn, &changes[i == 0 ? first : i <= first ? i - 1 : i]);
    }
    const char *why = standby_commit(&txn, is_final);
    buf_fini(&txn);
    if (why == NULL) {
        batch.total += count;
    } else if (count > 1 && session_error().status == ST_TOO_LARGE) {
        send_changes(changes, count / 2, false);
        send_changes(changes + count / 2, count - count / 2, is_final);
    } else if (count == 1 && session_error().status == ST_TOO_LARGE) {
        ctl_fail(CTL_ERROR, "%s (the key %.*s has %zu bytes)", why,
                 (int)changes->key.size, (const char *)changes->key.data,
                 changes->value.size);
    } else {
        ctl_fail(CTL_ERROR, "%s", why);
    }
}

/* Returns how many of the changes to try in one transaction. */
static size_t count_for_txn(const struct change *changes, size_t count)
{
    size_t taken = 0, largest = 0, size = 0;
    for (; taken < count && taken < batch.ops_max; taken++) {
        const size_t more = changes[taken].value.size;
        size += more;
        largest = more > largest ? more : largest;
        if (size - largest > TXN_BYTES_MAX) {
            break;
        }
    }
    return taken;
}

/* Puts come first, so that a renamed file always has one of its names. A
 * directory's marker key, which has its mode, is put before the files in the
 * directory and deleted after them. */
static int in_safe_order(const void *a, const void *b)
{
    const struct change *x = a, *y = b;
    if (x->is_deletion != y->is_deletion) {
        return x->is_deletion ? 1 : -1;
    }
    return x->is_deletion ? bytes_compare(y->key, x->key)
                          : bytes_compare(x->key, y->key);
}

void batch_commit(bool is_final)
{
    if (sites.has_records && batch.count > 1) {
        qsort(batch.changes, batch.count, sizeof *batch.changes, in_safe_order);
    }
    if (batch.count == 0 && is_final && standby_is_on()) {
        send_changes(NULL, 0, true);
    }
    for (size_t done = 0; done < batch.count;) {
        const struct change *next = batch.changes + done;
        const size_t count = count_for_txn(next, batch.count - done);
        done += count;
        send_changes(next, count, is_final && done == batch.count);
    }
    batch.count = batch.earlier_count = batch.size_bytes = 0;
    arena_fini(&batch.arena);
}

const char *batch_link(struct bytes from, struct bytes to)
{
    scoped_buf txn = {0}, from_key = {0}, to_key = {0};
    batch_commit(false);
    (void)site_key(SITE_DESTINATION, from, &from_key);
    (void)site_key(SITE_DESTINATION, to, &to_key);
    standby_guard(&txn, buf_bytes(&from_key));
    standby_guard(&txn, buf_bytes(&to_key));
    const size_t op = wire_begin(&txn, SUCCESS);
    extension_add_move(&txn, &(struct kv_move){.from = buf_bytes(&from_key),
                                               .to = buf_bytes(&to_key),
                                               .link = true});
    wire_end(&txn, op);
    const char *why = standby_commit(&txn, false);
    batch.total += why == NULL;
    return why;
}
