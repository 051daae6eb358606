#include "store/budget.h"

#include "lib/base/codec.h"

struct store_budget store_budget(const struct store *s)
{
    const struct bytes record = store_record(s, STORE_BUDGET_RECORD);
    if (record.size == 0) {
        return (struct store_budget){.mode = KV_BUDGET_UNSET};
    }
    struct reader r = reader_of(record);
    const uint8_t mode = read_u8(&r);
    struct store_budget b = {.mode = (enum kv_budget_mode)mode};
    b.min_age_s = read_svarint(&r);
    b.compacted = read_svarint(&r);
    b.requested = read_svarint(&r);
    return reader_done(&r) && mode <= KV_BUDGET_OFF && b.min_age_s >= 0 &&
                   b.min_age_s <= KV_BUDGET_AGE_MAX_S
               ? b
               : (struct store_budget){.mode = KV_BUDGET_OFF};
}

int64_t budget_requested_revision(const struct store *s)
{
    const struct store_budget b = store_budget(s);
    const int64_t compacted = store_compact_revision(s);
    return b.compacted == compacted ? b.requested : compacted;
}

static enum status save(struct store *s, const struct store_budget *b)
{
    scoped_buf record = {0};
    struct fault fault;
    write_u8(&record, (uint8_t)b->mode);
    write_svarint(&record, b->min_age_s);
    write_svarint(&record, b->compacted);
    write_svarint(&record, b->requested);
    return store_set_record(s, STORE_BUDGET_RECORD, buf_bytes(&record), &fault);
}

static enum status note_compaction(struct store *s,
                                   const struct store_budget_command *c)
{
    struct store_budget b = store_budget(s);
    const int64_t compacted = store_compact_revision(s);
    if (b.mode == KV_BUDGET_OFF || b.min_age_s > c->change.min_age_s) {
        return ST_BUSY;
    }
    if (c->revision <= compacted || c->revision > store_revision(s)) {
        return c->revision <= compacted ? ST_COMPACTED : ST_FUTURE_REVISION;
    }
    b.requested = budget_requested_revision(s);
    b.compacted = c->revision;
    return save(s, &b);
}

enum status budget_apply(struct store *s, const struct store_budget_command *c)
{
    if (c->op == STORE_BUDGET_COMPACT) {
        return note_compaction(s, c);
    }
    struct store_budget b = store_budget(s);
    if (c->op == STORE_BUDGET_DEFAULT && b.mode != KV_BUDGET_UNSET) {
        return ST_OK;
    }
    if (c->change.mode != KV_BUDGET_UNSET) {
        b.mode = c->change.mode;
    }
    if (c->change.sets_min_age) {
        b.min_age_s = c->change.min_age_s;
    }
    return save(s, &b);
}

enum status budget_apply_overtaken(struct store *s, int64_t revision)
{
    struct store_budget b = store_budget(s);
    if (b.compacted != store_compact_revision(s) || revision <= b.requested) {
        return ST_COMPACTED;
    }
    b.requested = revision;
    return save(s, &b);
}
