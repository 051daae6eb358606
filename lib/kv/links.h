/* Hard links: several keys that are names of one file.
 *
 * Every name is an ordinary key with the file's whole value and attribute
 * record. The store keeps the names equal (store/mvcc/links.h), and describes
 * them in the link field of that record. Only the store writes this field. */
#ifndef LIB_KV_LINKS_H
#define LIB_KV_LINKS_H

#include "lib/base/buf.h"
#include "lib/kv/types.h"

/* The most names of one file. A change writes a version for each of them. */
#define KV_LINKS_MAX 256

/* Why a name of a linked file got a version. */
enum kv_link_cause {
    KV_LINK_DIRECT,  /* a put or a move named this key */
    KV_LINK_ADDED,   /* a link created this key */
    KV_LINK_WRITTEN, /* a put named another key of the file */
    KV_LINK_RENAMED  /* another name was added, moved or removed */
};

struct kv_link {
    /* Together, `since` and `number` identify the file. */
    int64_t since;   /* the revision that gave it a second name */
    uint64_t number; /* its inode number */
    /* The number of names. It is 1 in the version that the last name gets when
     * the others are gone, and 0 if the record has no link field. */
    uint32_t count;
    enum kv_link_cause cause;
};

/* Reads the link field of a version's attribute record. Returns all zeros if
 * there is no valid one. */
struct kv_link kv_link_of(struct bytes attrs, int64_t mod_revision);

static inline struct kv_link kv_item_link(const struct kv_item *item)
{
    return kv_link_of(item->attrs, item->mod_revision);
}

static inline bool kv_link_is_same_file(const struct kv_link *a,
                                        const struct kv_link *b)
{
    return a->count > 0 && a->since == b->since && a->number == b->number;
}

/* Whether the put writes to the file instead of replacing it. A put with an
 * attribute record says there which file it means. Only mounts set keep_lease.
 */
static inline bool kv_put_writes_in_place(const struct kv_put *put,
                                          const struct kv_link *link)
{
    const struct kv_link meant = kv_link_of(put->attrs, INT64_MAX);
    return put->ignore_value ||
           (put->set_attrs ? kv_link_is_same_file(&meant, link)
                           : put->keep_lease);
}

/* Appends a copy of the record that has this inode number and link field. A
 * number or count of 0 omits the field. A damaged record counts as empty. */
void kv_link_write(struct bytes attrs, const struct kv_link *link,
                   struct buf *to);

#endif
