/* The record of a migration from etcd, followed by a migrating member's
 * request. The record gets a correct checksum. */

#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/must.h"
#include "node/bootstrap/migrate_etcd.h"
#include "tests/fuzz/fuzz.h"

#define BODY_SIZE 77

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in = {{data, size}};
    struct etcd_origin origin = {.dir = NULL};
    struct buf record = {0}, response = {0};
    struct fault fault;
    (void)etcd_origin_read(in.left, &origin);
    buf_append(&record, fuzz_bytes(&in, BODY_SIZE));
    write_u32(&record, crc32c(0, buf_bytes(&record)));
    const bool is_valid = etcd_origin_read(buf_bytes(&record), &origin);
    must(is_valid == (size >= BODY_SIZE && data[0] <= ETCD_ORIGIN_OUTDATED));

    struct membership *m = xcalloc(1, sizeof *m);
    m->members[m->count++].id = 2;
    const enum etcd_origin_state before = origin.state;
    const bool was_ready = fuzz_byte(&in) % 2 == 1;
    const enum status st =
        takeover_answer(&origin, in.left, m, was_ready, &response, &fault);
    /* No request discards writes, or stops a running cluster that has some. */
    if (before != ETCD_ORIGIN_UNWRITTEN) {
        must(origin.state == before);
        must(st == ST_OK || !was_ready);
    }
    free(m);
    buf_fini(&record);
    buf_fini(&response);
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    const struct etcd_position converted = {2, 9}, later = {3, 12};
    if (n / 2 > ETCD_ORIGIN_OUTDATED) {
        return false;
    }
    write_u8(to, (uint8_t)(n / 2));
    etcd_position_write(to, converted);
    write_u64(to, 1); /* stamp */
    write_u64(to, 7); /* cluster ID */
    etcd_position_write(to, converted);
    etcd_position_write(to, converted);
    write_u32(to, 0);
    write_u64(to, converted.index);
    write_u8(to, (uint8_t)n);
    write_u8(to, TAKEOVER_QUESTION);
    write_u64(to, 7);
    write_u64(to, 2);
    etcd_position_write(to, later);
    etcd_position_write(to, later);
    return true;
}
