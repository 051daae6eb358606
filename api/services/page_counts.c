#include "api/services/page_counts.h"

#include <stdlib.h>

#define COUNTS_MAX    64
#define KEYS_SIZE_MAX 8192 /* of both ends of a range */

struct api_page_counts {
    struct page_count {
        struct buf key, end;
        int64_t revision, count;
    } all[COUNTS_MAX];
    size_t next; /* the oldest, which is replaced next */
};

/* Whether it asks for the first keys of a range in key order, with no filter.
 */
static bool is_page(const struct kv_range_spec *s)
{
    return s->limit > 0 && !keys_single(&s->keys) && !s->count_only &&
           !s->grouped && s->sort_target == KV_SORT_KEY &&
           s->sort_order != KV_SORT_DESCEND &&
           (s->min_mod_revision | s->max_mod_revision | s->min_create_revision |
            s->max_create_revision) == 0;
}

void api_page_counts_add(struct api *a, const struct kv_range_spec *spec,
                         int64_t revision, struct bytes last, int64_t rest)
{
    if (rest <= 0 || !is_page(spec) ||
        last.size + spec->keys.end.size > KEYS_SIZE_MAX) {
        return;
    }
    if (a->page_counts == NULL) {
        a->page_counts = xcalloc(1, sizeof *a->page_counts);
    }
    struct api_page_counts *counts = a->page_counts;
    struct page_count *p = &counts->all[counts->next];
    counts->next = (counts->next + 1) % COUNTS_MAX;
    buf_clear(&p->key);
    buf_append(&p->key, last);
    buf_append_byte(&p->key, 0);
    buf_clear(&p->end);
    buf_append(&p->end, spec->keys.end);
    p->revision = revision;
    p->count = rest;
}

int64_t api_page_counts_find(const struct api *a,
                             const struct kv_range_spec *spec)
{
    if (a->page_counts == NULL || spec->revision <= 0 || !is_page(spec)) {
        return 0;
    }
    for (size_t i = 0; i < COUNTS_MAX; i++) {
        const struct page_count *p = &a->page_counts->all[i];
        if (p->revision == spec->revision &&
            bytes_equal(buf_bytes(&p->key), spec->keys.key) &&
            bytes_equal(buf_bytes(&p->end), spec->keys.end)) {
            return p->count;
        }
    }
    return 0;
}

void api_page_counts_free(struct api *a)
{
    for (size_t i = 0; a->page_counts != NULL && i < COUNTS_MAX; i++) {
        buf_fini(&a->page_counts->all[i].key);
        buf_fini(&a->page_counts->all[i].end);
    }
    free(a->page_counts);
}
