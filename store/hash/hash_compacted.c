/* Hashes the versions that a compaction will garbage-collect. */

#include "store/hash/hash_compacted.h"

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "store/hash/hash_internal.h"

#define RECORD      "compacted"
#define SLICE_BYTES ((uint64_t)64 << 20)

/* --- the stored record of the latest compaction's hash --- */

static void write_record(struct state_records *to, const struct compacted *c)
{
    scoped_buf b = {0};
    write_u64(&b, (uint64_t)c->from);
    write_u64(&b, (uint64_t)c->to);
    write_u8(&b, (uint8_t)(c->is_hashed | c->is_all << 1));
    write_u32(&b, c->crc);
    write_u64(&b, c->size);
    /* This fails only if there are too many named records in the store. HashKV
     * then covers only the versions that remain after garbage collection. */
    (void)!state_records_set(to, RECORD, buf_bytes(&b));
}

struct compacted compacted_read(const struct state_numbers *n,
                                const struct state_local *local,
                                const struct state_records *records)
{
    const struct buf *b = state_records_find(records, RECORD);
    struct reader r = reader_of(b == NULL ? BYTES_NONE : buf_bytes(b));
    struct compacted c = {.from = (int64_t)read_u64(&r)};
    c.to = (int64_t)read_u64(&r);
    const uint8_t flags = read_u8(&r);
    c.is_hashed = (flags & 1) != 0;
    c.is_all = (flags & 2) != 0;
    c.crc = read_u32(&r);
    c.size = read_u64(&r);
    /* The record may be out of date, because release 0.1.0 compacted without
     * updating it, and collected garbage without hashing it first. */
    const bool is_good = reader_done(&r) && c.to == n->compact_revision &&
                         c.from >= 0 && c.from <= c.to &&
                         (c.is_hashed || local->sweep_next <= c.from);
    return is_good ? c : (struct compacted){.to = 0};
}

void compacted_begin(struct store *s, int64_t from, int64_t to)
{
    const struct compacted c = {.from = from, .to = to};
    write_record(&s->state.records, &c);
}

int64_t compacted_limit(const struct store *s, int64_t revision)
{
    const struct compacted c =
        compacted_read(&s->state.numbers, &s->state.local, &s->state.records);
    return c.to == 0 || c.is_hashed || revision < c.from ? revision : c.from;
}

/* --- hashing compacted versions during a flush --- */

static enum status is_any_live(const struct store *s, int64_t revision,
                               bool *ret, struct fault *reterr)
{
    scoped_arena arena = {0};
    struct merge m = {0};
    struct bytes key;
    struct version v;
    enum status st = merge_open(&m, s, revision, &arena, reterr);
    if (st == ST_OK) {
        st = merge_seek(&m, BYTES_NONE, reterr);
    }
    if (st == ST_OK) {
        st = merge_next(&m, ret, &key, &v, reterr);
    }
    merge_close(&m);
    return st;
}

/* Records the hash of the versions written between the previous compaction
 * (c->from) and the latest one (c->to). If no key is live at the latest
 * compaction, the hash must include the older versions too. */
static enum status finish(struct store_hasher *h, struct compacted *c,
                          struct fault *reterr)
{
    bool any = true;
    enum status st = ST_OK;
    c->crc = h->crc;
    c->size = h->size;
    if (c->from > 0) {
        st = is_any_live(h->shadow, c->to, &any, reterr);
    }
    if (st == ST_OK && !any) {
        st = hasher_kv(h, reterr);
        c->crc = h->crc;
        c->is_all = true;
    }
    c->is_hashed = st == ST_OK;
    return st;
}

static enum status hash_slice(struct store_flush *f, struct compacted *c,
                              struct fault *reterr)
{
    struct compacting *at = &f->compacting;
    struct store_hasher h = {.kind = STORE_HASH_KV,
                             .shadow = flush_view_open(f),
                             .revision = c->to,
                             .compact_revision = c->from,
                             .crc = at->crc,
                             .size = at->size};
    const struct changes_bounds bounds = {.seen_max = sweep_rows(f),
                                          .bytes_max = SLICE_BYTES};
    enum status st = hasher_add_changes(&h, bounds, &at->next, reterr);
    at->crc = h.crc;
    at->size = h.size;
    if (st == ST_OK && at->next > c->to) {
        st = finish(&h, c, reterr);
    }
    flush_view_close(h.shadow);
    buf_fini(&h.row);
    return st;
}

enum status compacted_run(struct store_flush *f, struct fault *reterr)
{
    struct compacted c = compacted_read(&f->numbers, &f->local, &f->records);
    if (c.to == 0 || c.is_hashed) {
        return ST_OK;
    }
    if (f->compacting.to != c.to) {
        f->compacting = (struct compacting){.to = c.to, .next = c.from + 1};
    }
    struct fault why = {{0}};
    const enum status st = hash_slice(f, &c, &why);
    if (st == ST_CORRUPT) {
        /* Either an older release had begun to collect garbage without hashing
         * it, or the store is damaged, which readers will report. Record an
         * empty range, so that HashKV covers only the remaining versions. */
        c = (struct compacted){.from = c.to, .to = c.to, .is_hashed = true};
    } else if (st != ST_OK) {
        *reterr = why;
        return st;
    }
    if (c.is_hashed) {
        write_record(&f->records, &c);
        f->hashed = f->garbage_wanted;
    }
    return ST_OK;
}

void compacted_end(struct store *s, const struct store_flush *f)
{
    const struct compacted c =
        compacted_read(&f->numbers, &f->local, &f->records);
    s->compacting = f->compacting;
    if (c.to == s->state.numbers.compact_revision && c.is_hashed) {
        write_record(&s->state.records, &c);
    }
}
