/* Encodes the summary of deletions, and merges its intervals to keep it
 * small. */

#include "store/backend/deletion_summary.h"

#include <stdlib.h>

#include "lib/base/array.h"
#include "lib/base/codec.h"

/* The first data format that has a summary of deletions. Releases that support
 * only earlier formats collect garbage without updating it. */
#define FORMAT_DELETIONS 4

/* Added keys are merged in batches of this size. */
#define BATCH_MAX 8192u

static struct bytes truncated(struct bytes key)
{
    key.size = key.size < DELETIONS_KEY_MAX ? key.size : DELETIONS_KEY_MAX;
    return key;
}

/* --- decoding and searching the summary --- */

static struct reader open_record(const struct state_records *records,
                                 struct deletion_span *ret)
{
    const struct buf *b = state_records_find(records, DELETIONS_RECORD);
    struct reader r = reader_of(b == NULL ? BYTES_NONE : buf_bytes(b));
    ret->since = read_svarint(&r);
    ret->until = read_svarint(&r);
    return r;
}

static bool read_interval(struct reader *r, struct deletion_interval *ret)
{
    if (!reader_ok(r) || r->left.size == 0) {
        return false;
    }
    ret->first = read_sized(r);
    ret->last = read_sized(r);
    ret->last = ret->last.size > 0 ? ret->last : ret->first;
    ret->revision = read_svarint(r);
    return reader_ok(r);
}

bool deletions_span(const struct state_records *r, struct deletion_span *ret)
{
    const struct reader record = open_record(r, ret);
    return reader_ok(&record);
}

bool deletions_overlap(const struct state_records *r,
                       const struct kv_keys *keys, int64_t revision)
{
    struct deletion_span span;
    struct deletion_interval i;
    struct reader record = open_record(r, &span);
    const struct bytes from = truncated(keys->key);
    while (read_interval(&record, &i)) {
        const bool starts_in_time =
            keys_single(keys)
                ? bytes_compare(i.first, from) <= 0
                : keys_unbounded(keys) || bytes_compare(i.first, keys->end) < 0;
        if (i.revision >= revision && starts_in_time &&
            bytes_compare(i.last, from) >= 0) {
            return true;
        }
    }
    return !reader_done(&record) || revision < span.since;
}

bool deletions_read(const struct state_records *r, struct deletion_summary *ret)
{
    struct deletion_interval i;
    *ret = (struct deletion_summary){0};
    struct reader record = open_record(r, &ret->span);
    while (read_interval(&record, &i)) {
        if (ret->count == DELETIONS_INTERVALS_MAX || i.first.size == 0 ||
            i.first.size > DELETIONS_KEY_MAX ||
            i.last.size > DELETIONS_KEY_MAX ||
            bytes_compare(i.first, i.last) > 0) {
            return false;
        }
        array_grow(ret->list, ret->count, ret->capacity);
        ret->list[ret->count++] = i;
    }
    return reader_done(&record) && ret->span.since >= 0 &&
           ret->span.since <= ret->span.until;
}

void deletions_fini(struct deletion_summary *d)
{
    free(d->list);
}

void deletions_validate(struct state *s)
{
    const int64_t compacted = s->numbers.compact_revision;
    struct deletion_summary d;
    const bool is_valid =
        deletions_read(&s->records, &d) &&
        (d.span.until == compacted ||
         (d.span.until < compacted &&
          state_command_format(&s->records) >= FORMAT_DELETIONS));
    deletions_fini(&d);
    if (!is_valid &&
        state_records_find(&s->records, DELETIONS_RECORD) != NULL) {
        deletions_reset(&s->records, compacted);
    }
}

/* --- merging key intervals to limit the summary's size --- */

/* The keys between two neighboring intervals. */
struct gap {
    size_t position; /* index of the interval before the gap */
    size_t shared;   /* size of the two intervals' common key prefix */
    double weight;
};

/* Assigns each gap a weight; merge() closes the lightest gaps first. The
 * intervals are treated as a trie in which each node divides its weight equally
 * among its children. If one key prefix has many deletions, its own intervals
 * are therefore merged first, and those of other prefixes stay precise. */
static void weigh(struct gap *gaps, size_t count, double weight)
{
    size_t depth = SIZE_MAX;
    size_t children = 1;
    for (size_t i = 0; i < count; i++) {
        if (gaps[i].shared < depth) {
            depth = gaps[i].shared;
            children = 1;
        }
        children += gaps[i].shared == depth;
    }
    weight /= (double)children;
    for (size_t start = 0, i = 0; start < count; start = ++i) {
        while (i < count && gaps[i].shared != depth) {
            i++;
        }
        weigh(gaps + start, i - start, weight);
        if (i < count) {
            gaps[i].weight = weight;
        }
    }
}

static int by_weight(const void *a, const void *b)
{
    const struct gap *x = a;
    const struct gap *y = b;
    if (x->weight < y->weight || x->weight > y->weight) {
        return x->weight < y->weight ? -1 : 1;
    }
    return (x->position > y->position) - (x->position < y->position);
}

static int by_first_key(const void *a, const void *b)
{
    const struct deletion_interval *x = a;
    const struct deletion_interval *y = b;
    return bytes_compare(x->first, y->first);
}

static size_t shared_size(struct bytes a, struct bytes b)
{
    size_t size = 0;
    while (size < a.size && size < b.size && a.data[size] == b.data[size]) {
        size++;
    }
    return size;
}

/* Joins the intervals that overlap, in a list that is sorted by first keys. */
static void join_overlapping(struct deletion_summary *d)
{
    size_t count = 1;
    for (size_t i = 1; i < d->count; i++) {
        struct deletion_interval *to = &d->list[count - 1];
        const struct deletion_interval next = d->list[i];
        if (bytes_compare(next.first, to->last) > 0) {
            d->list[count++] = next;
            continue;
        }
        if (bytes_compare(next.last, to->last) > 0) {
            to->last = next.last;
        }
        if (next.revision > to->revision) {
            to->revision = next.revision;
        }
    }
    d->count = count;
}

/* Merges neighboring intervals until DELETIONS_INTERVALS_MAX remain, starting
 * with those whose gap gets the lowest weight from weigh(). */
static void merge(struct deletion_summary *d)
{
    if (d->count < 2) {
        return;
    }
    qsort(d->list, d->count, sizeof *d->list, by_first_key);
    join_overlapping(d);
    if (d->count <= DELETIONS_INTERVALS_MAX) {
        return;
    }
    const size_t count = d->count - 1;
    struct gap *gaps = xcalloc(count, sizeof *gaps);
    for (size_t i = 0; i < count; i++) {
        gaps[i].position = i;
        gaps[i].shared = shared_size(d->list[i].last, d->list[i + 1].first);
    }
    weigh(gaps, count, 1);
    qsort(gaps, count, sizeof *gaps, by_weight);
    for (size_t i = 0; i < d->count - DELETIONS_INTERVALS_MAX; i++) {
        struct deletion_interval *before = &d->list[gaps[i].position];
        before->last = before[1].first;
    }
    free(gaps);
    join_overlapping(d);
}

/* --- updating and encoding the summary --- */

void deletions_add(struct deletion_summary *d, struct bytes key,
                   int64_t revision)
{
    if (d->count == BATCH_MAX) {
        merge(d);
    }
    array_grow(d->list, d->count, d->capacity);
    d->list[d->count++] =
        (struct deletion_interval){truncated(key), truncated(key), revision};
}

void deletions_write(struct deletion_summary *d, struct state_records *to)
{
    scoped_buf b = {0};
    merge(d);
    write_svarint(&b, d->span.since);
    write_svarint(&b, d->span.until);
    for (size_t k = 0; k < d->count; k++) {
        const struct deletion_interval *i = &d->list[k];
        write_sized(&b, i->first);
        write_sized(&b, bytes_equal(i->first, i->last) ? BYTES_NONE : i->last);
        write_svarint(&b, i->revision);
    }
    /* Ignore a failure. It can occur only when the record is first created, and
     * the store then just has no summary. */
    (void)!state_records_set(to, DELETIONS_RECORD, buf_bytes(&b));
}

void deletions_reset(struct state_records *r, int64_t revision)
{
    deletions_write(&(struct deletion_summary){.span = {revision, revision}},
                    r);
}
