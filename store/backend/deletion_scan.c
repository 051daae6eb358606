/* Reads the revisions that the history budget has compacted, a batch in each
 * flush, and adds their deletions to the summary that lets watches resume
 * (deletion_summary.h). */

#include "store/backend/deletion_scan.h"

#include "store/backend/deletion_summary.h"
#include "store/budget.h"
#include "store/watch/events.h"

int64_t deletions_horizon(const struct store *s)
{
    struct deletion_span span;
    const int64_t requested = budget_requested_revision(s);
    const int64_t until = deletions_span(&s->state.records, &span)
                              ? span.until
                              : s->durable.compact_revision;
    return until > requested ? until : requested;
}

void deletion_scan_begin(const struct store *s, struct store_flush *f)
{
    struct deletion_span span;
    f->summarized = deletions_horizon(s);
    /* If a client has compacted past the last revision that the summary of
     * deletions covers, start an empty summary. The old one is useless, because
     * no watch may resume from before a client's compaction. */
    if (deletions_span(&f->records, &span)
            ? span.until < f->summarized
            : f->summarized < f->numbers.compact_revision) {
        deletions_reset(&f->records, f->summarized);
    }
}

/* Adds to the summary the versions that `revision` replaced or deleted. */
static enum status add_replaced(const struct store *view, int64_t revision,
                                struct arena *a, struct deletion_summary *d,
                                struct fault *reterr)
{
    const struct changes_bounds bounds = {.seen_max = SIZE_MAX,
                                          .bytes_max = UINT64_MAX};
    struct changes changes;
    int64_t next;
    enum status st = changes_read(view, revision, revision, bounds, a, &changes,
                                  &next, reterr);
    for (size_t i = 0; st == ST_OK && i < changes.count; i++) {
        struct version old;
        bool found;
        const struct bytes key = changes.list[i].key;
        st = find_live(view, key, revision - 1, &found, &old, reterr);
        if (st == ST_OK && found) {
            deletions_add(d, key, old.mod_revision);
        }
    }
    return st;
}

static enum status scan_slice(struct store_flush *f, struct deletion_summary *d,
                              struct fault *reterr)
{
    const struct changes_bounds bounds = {.seen_max = sweep_rows(f),
                                          .bytes_max = UINT64_MAX};
    struct store *view = flush_view_open(f);
    struct arena a = {0};
    struct changes changes;
    int64_t *until = &d->span.until;
    enum status st = changes_read(view, *until > 0 ? *until : 1,
                                  f->numbers.compact_revision - 1, bounds, &a,
                                  &changes, until, reterr);
    for (size_t i = 0; st == ST_OK && i < changes.count; i++) {
        const struct change *c = &changes.list[i];
        if (c->version.tombstone) {
            deletions_add(d, c->key, c->version.mod_revision);
        }
    }
    if (st == ST_OK) {
        st = add_replaced(view, *until, &a, d, reterr);
    }
    if (st == ST_OK) {
        deletions_write(d, &f->records);
        f->summarized = *until;
    }
    arena_fini(&a);
    flush_view_close(view);
    return st;
}

enum status deletion_scan_run(struct store_flush *f, struct fault *reterr)
{
    if (f->summarized >= f->numbers.compact_revision) {
        return ST_OK;
    }
    struct deletion_summary d;
    enum status st =
        deletions_read(&f->records, &d) ? scan_slice(f, &d, reterr) : ST_OK;
    deletions_fini(&d);
    /* If a row is damaged, start an empty summary of deletions instead of
     * failing the flush. The flush can then go on to garbage collection, which
     * may remove the damaged row. */
    if (st == ST_CORRUPT) {
        f->summarized = f->numbers.compact_revision;
        deletions_reset(&f->records, f->summarized);
        st = ST_OK;
    }
    return st;
}

void deletion_scan_end(struct store *s, const struct store_flush *f)
{
    const struct buf *b = state_records_find(&f->records, DELETIONS_RECORD);
    if (b != NULL) {
        /* A failure is harmless: the store then has no summary. */
        (void)!state_records_set(&s->state.records, DELETIONS_RECORD,
                                 buf_bytes(b));
    }
}
