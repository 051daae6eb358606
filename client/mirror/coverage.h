/* Which range lease (lib/kv/range_lease.h) covers a read of the mirror, and
 * which of the mirror's own writes may affect that read. */
#ifndef CLIENT_MIRROR_COVERAGE_H
#define CLIENT_MIRROR_COVERAGE_H

#include "lib/kv/kv.h"

struct mirror;
struct mirror_request;

struct mirror_range {
    struct bytes directory; /* empty: there is no range */
    enum kv_range_scope scope;
};

/* Returns the first key of a read that may use range leases, or an empty key
 * for any other request. The functions that take a `read` need such a read. */
struct bytes mirror_leasable_key(const struct mirror_request *req);

bool mirror_range_covers(struct mirror_range range,
                         const struct mirror_request *read);
/* Returns the range to lease for the read. With `narrows`, it avoids the trees
 * that other clients are changing. The result is valid until the next call. */
struct mirror_range mirror_range_for(const struct mirror_request *read,
                                     bool narrows);
/* Records that another client has just changed the key. */
void mirror_note_busy(struct mirror *m, struct bytes key);

/* Returns true if a write that the mirror has sent, and whose events it has not
 * yet applied, may change the result of the read. */
bool mirror_meets_own_write(const struct mirror_request *read);
/* Returns true if the read names a file that has several hard links in the
 * copy. No lease covers such a file. */
bool mirror_reads_hard_link(const struct mirror_request *read);

#endif
