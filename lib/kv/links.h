/* Hard links: several keys that are names of one file.
 *
 * Every name is an ordinary key with the file's whole value and attribute
 * record. The store keeps the names equal (store/mvcc/links.h), and describes
 * them in the link field of that record. Only the store writes this field. */
#ifndef LIB_KV_LINKS_H
#define LIB_KV_LINKS_H

#include "lib/base/buf.h"
#include "lib/kv/types.h"

/* The maximum number of hard links to one file. Each change of the file writes
 * a new version of every link's key. */
#define KV_LINKS_MAX 256

/* The reason why a new version was written for one key of a hard-linked
 * file. */
enum kv_link_cause {
    KV_LINK_DIRECT,  /* a put or a move named this key */
    KV_LINK_ADDED,   /* a link created this key */
    KV_LINK_WRITTEN, /* a put named another key of the file */
    KV_LINK_RENAMED  /* another name was added, moved or removed */
};

struct kv_link {
    /* Together, `since` and `number` identify the file. */
    int64_t since;   /* the revision at which the file got its second name */
    uint64_t number; /* its inode number */
    /* The file's number of names, or 0 if the attribute record has no link
     * field. When all other names are removed, the remaining key gets a version
     * with count 1. */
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

/* Returns true if the put modifies the hard-linked file `link`, and false if it
 * replaces the key with another file. A put that sets attributes modifies the
 * file if their link field identifies that file. A put without attributes
 * modifies the file if it has keep_lease, which only mounts set. A put with
 * ignore_value always modifies the file. */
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
