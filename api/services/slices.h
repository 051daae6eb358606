/* A range in slices: each is asked for when the one before was taken, so that
 * what asks for a million keys does not hold up what asks for one.  All slices
 * are of the revision of the first; put together they are Range's answer, but
 * for an order other than that of keys, which is whoever asks to make.
 *
 *   ask --done--> take --there is more--> ask ...
 *                  \--last: header, count, more are those of the whole
 *
 * Where the asked limit is reached, the rest is counted, in slices too.
 */
#ifndef API_SERVICES_SLICES_H
#define API_SERVICES_SLICES_H

#include "api/internal.h"

struct api_slices {
    struct kv_range_spec asked; /* by the client; its bytes outlive this */
    struct kv_header header;    /* of the first slice */
    int64_t items, count;       /* so far */
    bool more;
    /* From the beginning, at another revision, because a compaction took that
     * of the first slice: after the second time all is asked for at once. */
    unsigned restarts;
    struct buf next;
};

void api_slices_fini(struct api_slices *s);
/* Submits c->range; done begins with api_call_back() or api_call_returned(). */
void api_slices_ask(struct api_call *c, struct api_slices *s,
                    void (*done)(struct kv_call *));
/* What was answered; of r, items that are not to be used are taken out. True:
 * that was the last slice. */
bool api_slices_take(struct api_slices *s, struct kv_range_result *r,
                     const struct kv_header *header);
/* Whether the answer to that may come in slices. */
void api_slices_bound(struct kv_range_spec *spec, bool sliced);
/* Whether the answer is in another order than that of keys. */
bool api_slices_are_sorted(const struct api_slices *s);

/* Responds to a Range that has the extension `scan` (scan.c). */
void api_scan(struct api_call *c, const struct kv_range_spec *spec,
              struct bytes text);

#endif
