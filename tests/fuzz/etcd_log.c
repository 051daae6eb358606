/* etcd's log: records of any type and contents, in frames whose checksums are
 * right; read, and applied to a store.
 *
 * Input: records, each u8 type, u16 size, data. */

#include "store/etcd/log.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"
#include "lib/proto/wire.h"
#include "node/bootstrap/etcd_members.h"
#include "tests/fuzz/directory.h"
#include "tests/fuzz/fuzz.h"

static void add_record(struct buf *to, uint64_t type, uint32_t *crc,
                       struct bytes data)
{
    struct buf record = {0};
    *crc = type == 4 ? *crc : crc32c(*crc, data);
    wire_add_number(&record, 1, type);
    wire_add_number(&record, 2, *crc);
    wire_add_bytes(&record, 3, data);
    const size_t padding = (8 - record.size % 8) % 8;
    write_u64(to, record.size |
                      (padding > 0 ? (uint64_t)(0x80 | padding) << 56 : 0));
    buf_append(to, buf_bytes(&record));
    buf_resize(to, to->size + padding);
    buf_fini(&record);
}

static void write_log(const char *directory, struct fuzz_input *in)
{
    char path[4096];
    struct buf log = {0};
    uint32_t crc = 0;
    add_record(&log, 4, &crc, BYTES_NONE);
    while (in->left.size > 0) {
        const uint8_t type = fuzz_byte(in);
        const size_t size = (size_t)fuzz_byte(in) | (size_t)fuzz_byte(in) << 8;
        add_record(&log, type, &crc, fuzz_bytes(in, size));
    }
    (void)snprintf(path, sizeof path, "%s/wal", directory);
    must(mkdir(path, 0700) == 0);
    (void)snprintf(path, sizeof path, "%s/snap", directory);
    must(mkdir(path, 0700) == 0);
    (void)snprintf(path, sizeof path, "%s/wal/%016x-%016x.wal", directory, 0u,
                   0u);
    FILE *f = fopen(path, "we");
    must(f != NULL && fwrite(log.data, 1, log.size, f) == log.size);
    must(fclose(f) == 0);
    buf_fini(&log);
}

static void replay_members(const struct etcd_log *log)
{
    const struct etcd_stored_members none = {0};
    size_t count;
    struct etcd_member *members =
        etcd_members_replay(etcd_log_members(log), &none, 1, &count);
    for (size_t i = 0; i < count; i++) {
        etcd_member_fini(&members[i]);
    }
    free(members);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in = {{data, size}};
    const char *directory = fuzz_directory();
    char path[4096];
    struct etcd_log *log;
    struct store_options so;
    struct store *store;
    struct fault fault;
    uint32_t hash;
    write_log(directory, &in);
    if (etcd_log_open(directory, 0, &log, &fault) != ST_OK) {
        return 0;
    }
    replay_members(log);
    store_options_default(&so);
    so.map_size = UINT64_C(64) << 20;
    (void)snprintf(path, sizeof path, "%s/store", directory);
    must(store_open(path, &so, &store, &fault) == ST_OK);
    if (etcd_log_apply(log, store, false, &fault) == ST_OK) {
        must(store_hash(store, &hash, &fault) == ST_OK);
    }
    store_close(store);
    etcd_log_free(log);
    return 0;
}

/* --- seeds --- */

static void seed_record(struct buf *to, uint8_t type, const struct buf *data)
{
    write_u8(to, type);
    write_u16(to, (uint16_t)data->size);
    buf_append(to, buf_bytes(data));
}

/* Appends an entry that wraps a request with that field number and body. */
static void seed_entry(struct buf *to, uint64_t type, uint64_t index,
                       uint32_t field, struct bytes body)
{
    struct buf entry = {0}, data = {0};
    if (field > 0) {
        wire_add_element(&data, field, body);
    }
    wire_add_number(&entry, 1, type);
    wire_add_number(&entry, 2, 1);
    wire_add_number(&entry, 3, index);
    wire_add_bytes(&entry, 4, field > 0 ? buf_bytes(&data) : body);
    seed_record(to, 2, &entry);
    buf_fini(&entry);
    buf_fini(&data);
}

bool fuzz_seed(size_t n, struct buf *to)
{
    struct buf b = {0};
    uint64_t index = 0;
    if (n > 0) {
        return false;
    }
    wire_add_number(&b, 1, 5);
    wire_add_number(&b, 2, 9);
    seed_record(to, 1, &b); /* metadata */
    buf_clear(&b);
    wire_add_number(&b, 1, 1);
    wire_add_number(&b, 3, 5);
    wire_add_text(&b, 4,
                  "{\"id\":5,\"peerURLs\":[\"http://h:1\"],\"name\":\"n\"}");
    seed_entry(to, 1, ++index, 0, buf_bytes(&b)); /* a member */
    seed_entry(to, 0, ++index, 0, BYTES_NONE);
    buf_clear(&b);
    wire_add_number(&b, 1, 60);
    wire_add_number(&b, 2, 7);
    seed_entry(to, 0, ++index, 8, buf_bytes(&b)); /* a lease */
    buf_clear(&b);
    wire_add_text(&b, 1, "key");
    wire_add_text(&b, 2, "value");
    wire_add_number(&b, 3, 7);
    seed_entry(to, 0, ++index, 4, buf_bytes(&b)); /* a put */
    struct buf op = {0}, txn = {0};
    wire_add_element(&op, 2, buf_bytes(&b));
    wire_add_element(&txn, 2, buf_bytes(&op));
    seed_entry(to, 0, ++index, 6, buf_bytes(&txn)); /* in a transaction */
    buf_clear(&b);
    wire_add_number(&b, 1, 3);
    seed_entry(to, 0, ++index, 7, buf_bytes(&b)); /* a compaction */
    buf_clear(&b);
    wire_add_number(&b, 1, 7);
    seed_entry(to, 0, ++index, 9, buf_bytes(&b)); /* the lease ends */
    buf_clear(&b);
    wire_add_number(&b, 1, 1);
    wire_add_number(&b, 2, 5);
    wire_add_number(&b, 3, 1);
    seed_entry(to, 0, ++index, 10, buf_bytes(&b)); /* an alarm */
    buf_clear(&b);
    wire_add_number(&b, 1, 1);
    wire_add_number(&b, 3, index);
    seed_record(to, 3, &b); /* the hard state */
    buf_fini(&b);
    buf_fini(&op);
    buf_fini(&txn);
    return true;
}
