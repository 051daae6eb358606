/* The reads from which a view of the web page is computed: by a member from its
 * replica, or by `keelfs ui` from a server that has no views. */
#ifndef ADMIN_STATUS_VIEW_READER_H
#define ADMIN_STATUS_VIEW_READER_H

#include "lib/base/buf.h"
#include "lib/kv/kv.h"

#define VIEW_VALUE_MAX (1 << 20) /* bytes that are read of a single key */

/* Each function waits for its result, which is borrowed until the next read,
 * and is empty after a failure. */
struct view_reader {
    enum status (*range)(void *arg, struct kv_range_spec spec,
                         struct kv_range_result *ret, int64_t *ret_revision);
    /* With the ID 0, lists all leases. Otherwise it lists that lease's keys;
     * the leases are asked for in the order of the list. */
    enum status (*lease)(void *arg, int64_t id, struct kv_lease_result *ret);
    /* Says that the next reads, until one fails for another reason than the
     * user's rights, differ only in these keys. May be NULL. */
    void (*announce)(void *arg, const struct bytes *keys, size_t count);
    void *arg;
    /* Whether the view's user may read the key. It is NULL if the reads have
     * that user's rights anyway. It leaves the borrowed results alone. */
    bool (*may_read)(void *arg, struct bytes key);
};

/* If the range has more keys, stores the key to continue at in *ret. */
static inline bool view_next_page(const struct kv_range_result *r,
                                  struct buf *ret)
{
    if (!r->more || r->items_count == 0) {
        return false;
    }
    buf_clear(ret);
    buf_append(ret, r->items[r->items_count - 1].key);
    buf_append_byte(ret, 0);
    return true;
}

#endif
