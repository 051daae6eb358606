/* Getting ready to let another state take this one's place: finding what
 * watches have to be told, and telling them before what is still due. */

#include <stdlib.h>

#include "lib/base/must.h"
#include "store/watch/difference.h"
#include "store/watch/events.h"
#include "store/watch/watcher.h"

struct store_comparison {
    struct store *from, *to;
    struct difference *difference; /* NULL: not begun, or not needed */
    bool is_impossible; /* `from` is damaged: first watches will end */
};

struct store_comparison *store_compare_begin(struct store *from,
                                             struct store *to)
{
    struct store_comparison *c = xcalloc(1, sizeof *c);
    c->from = from;
    c->to = to;
    return c;
}

void store_compare_free(struct store_comparison *c)
{
    if (c != NULL) {
        difference_free(c->difference);
        hub_open(&c->from->hub);
        free(c);
    }
}

static bool is_needed(const struct store_comparison *c)
{
    return !c->is_impossible && !list_is_empty(&c->from->hub.first) &&
           c->from->state.numbers.revision + 1 <
               c->to->state.numbers.compact_revision;
}

/* What `from` can tell it has told. */
static bool is_told(const struct store *from)
{
    const struct hub *h = &from->hub;
    const int64_t revision = from->state.numbers.revision;
    return h->delivered == revision && list_is_empty(&h->catching) &&
           (h->told == revision || list_is_empty(&h->first));
}

/* The next step of the difference; false when there is nothing left to find. */
static enum status find(struct store_comparison *c, size_t rows_max,
                        bool *ret_more, struct fault *reterr)
{
    const int64_t revision = c->from->state.numbers.revision;
    if (c->difference != NULL && c->difference->from != revision) {
        difference_free(c->difference); /* it was written meanwhile */
        c->difference = NULL;
    }
    *ret_more = false;
    if (!is_needed(c)) {
        return ST_OK;
    }
    if (c->difference == NULL) {
        c->difference =
            difference_new(revision, c->to->state.numbers.compact_revision);
    } else if (difference_is_whole(c->difference)) {
        return ST_OK;
    }
    const enum status st =
        difference_step(c->difference, c->from, c->to, rows_max, reterr);
    if (st == ST_CORRUPT && store_damage(c->to) == NULL &&
        store_damage(c->from) != NULL) {
        difference_free(c->difference);
        c->difference = NULL;
        c->is_impossible = true;
        return ST_OK;
    }
    *ret_more = !difference_is_whole(c->difference);
    return st;
}

enum status store_compare_step(struct store_comparison *c, size_t rows_max,
                               bool *ret_done, struct fault *reterr)
{
    struct hub *h = &c->from->hub;
    bool more;
    must(rows_max > 0 && !h->delivering);
    *ret_done = false;
    const enum status st = find(c, rows_max, &more, reterr);
    if (st != ST_OK || more) {
        hub_open(h);
        return st;
    }
    h->closed = true;
    *ret_done = is_told(c->from) && !store_is_applying(c->from);
    return ST_OK;
}

struct difference *comparison_take(struct store_comparison *c)
{
    struct difference *d = c->difference;
    c->difference = NULL;
    if (d != NULL && !difference_is_whole(d)) {
        difference_free(d); /* nobody is left who would want it */
        return NULL;
    }
    return d;
}

/* Returns NULL if the revision has no change, or if it cannot be read. */
static const struct change *first_change(const struct store *s,
                                         int64_t revision, struct arena *a)
{
    const struct changes_bounds one = {
        .cuts = true, .seen_max = 1, .bytes_max = 1};
    struct changes changes;
    int64_t next;
    return revision > store_compact_revision(s) &&
                   changes_read(s, revision, revision, one, a, &changes, &next,
                                NULL) == ST_OK &&
                   changes.count > 0
               ? changes.list
               : NULL;
}

bool store_has_diverged(const struct store *s, const struct store *later)
{
    const int64_t revision = store_revision(s);
    if (revision > store_revision(later)) {
        return true;
    }
    struct arena arena = {0};
    const struct change *own = first_change(s, revision, &arena);
    const struct change *other = first_change(later, revision, &arena);
    const bool differs = own != NULL && other != NULL &&
                         (!bytes_equal(own->key, other->key) ||
                          own->version.mtime_ns != other->version.mtime_ns);
    arena_fini(&arena);
    return differs;
}
