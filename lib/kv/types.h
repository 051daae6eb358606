/* The vocabulary of the keystore: items, ranges, compares, operations, events.
 *
 * Semantics are etcd v3's (revisions, range_end, transactions) with the few
 * extensions a filesystem needs, each marked "extension": the size and commit
 * time of a value beside its key, an identity number for a key's life, an
 * opaque attribute record, listings grouped by a delimiter, and moves.
 *
 * Every struct borrows its bytes: from the caller in requests, from the
 * implementation in results (valid until the callback they came with returns).
 */
#ifndef LIB_KV_TYPES_H
#define LIB_KV_TYPES_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/base/bytes.h"
#include "lib/base/status.h"
#include "lib/kv/quota.h"

/* A key, or a range of keys: etcd's convention.
 *   end empty     the single key `key`
 *   end "\0"      all keys >= key  (key "\0": all keys)
 *   otherwise     key <= k < end; empty when end <= key                      */
struct kv_keys {
    struct bytes key;
    struct bytes end;
};

/* Whether the keys' end is "\0": no upper bound. */
static inline bool keys_unbounded(const struct kv_keys *k)
{
    return k->end.size == 1 && k->end.data[0] == 0;
}
static inline bool keys_single(const struct kv_keys *k)
{
    return k->end.size == 0;
}
static inline bool keys_contain(const struct kv_keys *k, struct bytes key)
{
    if (keys_single(k)) {
        return bytes_equal(k->key, key);
    }
    return bytes_compare(key, k->key) >= 0 &&
           (keys_unbounded(k) || bytes_compare(key, k->end) < 0);
}
static inline bool keys_overlap(const struct kv_keys *a,
                                const struct kv_keys *b)
{
    return keys_contain(a, b->key) || keys_contain(b, a->key);
}
/* Whether any of the keys begins with `prefix`. */
static inline bool keys_reach_into(const struct kv_keys *k, struct bytes prefix)
{
    return bytes_starts_with(k->key, prefix) || keys_contain(k, prefix);
}

/* One version of one key. */
struct kv_item {
    struct bytes key;
    struct bytes value;  /* empty where only keys were asked for */
    uint64_t value_size; /* extension: always filled in */
    int64_t create_revision;
    int64_t mod_revision;
    int64_t version; /* 1 when created, +1 with each change */
    int64_t lease;   /* 0: none */

    /* Extensions. */
    uint64_t ino; /* identity of this key's life: differs between lives, kept
                     by a move, never reused; 0 where the store has none */
    int64_t mtime_ns;   /* commit time, Unix; grows with each revision of a key,
                           unless a clock was set back (lib/kv/skew.h); 0 where
                           the store has none */
    int64_t written_ns; /* when the value, the record or a group's entries were
                           committed, if it was moved or given a lease since;
                           else 0 */
    int64_t changed_ns; /* mtime_ns as it was before a directory above it was
                           moved, until it changes itself; else 0 */
    struct bytes attrs; /* opaque attribute record; empty: none */
    struct bytes author; /* of mod_revision (author.h); empty: not known */
    uint32_t value_sum; /* CRC-32C of the value, also where only keys were asked
                           for */
    bool attrs_older;   /* a put without a record has replaced the value since
                           `attrs` was set; false where that is not known */
    bool group;         /* this stands for all keys that begin with `key` (see
                           kv_range_spec.grouped); ino and mtime_ns are the group's,
                           attrs those of the key that is `key` itself, if any;
                           lease, versions and revisions are 0 */
};

enum kv_sort_order { KV_SORT_NONE, KV_SORT_ASCEND, KV_SORT_DESCEND };
enum kv_sort_target {
    KV_SORT_KEY,
    KV_SORT_VERSION,
    KV_SORT_CREATE,
    KV_SORT_MOD,
    KV_SORT_VALUE
};

struct kv_range_spec {
    struct kv_keys keys;
    int64_t limit;    /* items; 0: no limit */
    int64_t revision; /* <= 0: the newest */
    bool keys_only;   /* values are left out, value_size is not */
    bool count_only;
    bool serializable; /* of a whole request: answer from the local replica */
    enum kv_sort_order sort_order;
    enum kv_sort_target sort_target;
    int64_t min_mod_revision, max_mod_revision;
    int64_t min_create_revision, max_create_revision;

    /* Extension: keys that have '/' at or after offset group_from are not
     * listed one by one; all those that agree up to and including that first
     * '/' are answered by one item with group set, whose key ends in that '/'.
     * The cost is O(items returned), whatever lies below.  `count` is then the
     * number of items, and sorting and revision filters must be off. */
    bool grouped;
    uint32_t group_from;

    /* Extension: with a limit, `count` may stop where the items do (`more` is
     * exact).  Spares a walk over the rest of the range, which the pages of a
     * long listing would each repeat. */
    bool count_bounded;

    /* Extension, of reads alone, without groups: a long range may be answered
     * in slices, so that it does not hold up others.  After about so many keys
     * looked at, or bytes gathered, the answer ends, and its `next` says from
     * where to ask for the rest (at the same revision).  `count` and `more` are
     * the slice's own.  Where all is to be sorted, such a slice is not: it has
     * what it found, in key order, with the values that are sorted by.  0: no
     * such bound.  Who does not know slices answers everything. */
    uint32_t slice_keys;
    uint32_t slice_bytes;
    bool authors; /* extension: a client asks for kv_item.author, which a
                     member always fills in */
    bool quota; /* extension, of one key outside a transaction: also return the
                   quota that covers it */
    bool group_itself; /* extension, of a client: keys.key is a group's name,
                          and the server's own item for it is wanted */

    /* Extension, for a read of one key outside a transaction: its item has at
     * most value_max bytes of the value, from value_offset on.  0: all. */
    uint32_t value_max;
    uint64_t value_offset;
    /* With value_offset 0: the caller has the value of this mod_revision, so
     * leading bytes that are the same in both may be left out.  0: none. */
    int64_t value_base;

    /* Extension of a client, which has no kv_revision_at(): with count_only,
     * `count` is the revision at this Unix time instead.  With `revision`, it
     * is 1 if that revision was committed at this time.  0: none. */
    int64_t time_ns;
    /* Extension of a client, for lock records: only those of files in this
     * range (lib/kv/locks.h).  An empty key: all. */
    struct kv_keys lock_scope;
};

struct kv_range_result {
    const struct kv_item *items;
    size_t items_count;
    bool more;     /* the limit cut the answer */
    int64_t count; /* keys in the range, whatever the limit */
    /* Where a slice ended: perhaps the key of what comes then.  Empty: nothing
     * is left. */
    struct bytes next;
    uint64_t value_offset; /* of the bytes that the only item has */
    /* If kv_range_spec.quota is set; without its prefix. A limit of 0: none. */
    struct kv_quota quota;
};

struct store_splice;

struct kv_put {
    struct bytes key;
    struct bytes value;
    int64_t lease; /* 0 detaches */
    bool prev_kv;
    bool ignore_value; /* keep the value; the key must exist */
    bool ignore_lease; /* keep the lease; the key must exist */

    /* Extensions. */
    bool keep_lease;    /* keep the lease if the key exists; lease must be 0 */
    bool set_attrs;     /* else the attribute record is kept */
    struct bytes attrs; /* empty: none */
    /* Where kv_status.behind_min is not 0: `value` comes behind what the key
     * has at mod_revision `behind`, which is `behind_size` bytes.  The
     * transaction has to compare that it still is at that revision, and has no
     * other such put; ST_OLD_MEMBER where a member does not know this. */
    int64_t behind; /* 0: `value` is all */
    uint64_t behind_size;
    /* With `behind`, where kv_status.patches is set: `value` has the new bytes
     * of a patch (patch.h) with these ranges, which keep `behind_size` bytes.
     * The caller need not know the resulting value, so the store writes its
     * checksum into the times of `attrs`. */
    struct bytes ranges;
    /* Where kv_status.edits is set: an edit (edit.h) of the key's current value
     * and attributes, whose new bytes are `value`. It needs keep_lease, and
     * excludes set_attrs and `behind`. */
    struct bytes edit;

    /* Private to the implementation: what the value has before and behind what
     * is in `value`. */
    const struct store_splice *splice;
};

struct kv_delete_range {
    struct kv_keys keys;
    bool prev_kv;
};

/* Extension: moves one key, or every key that begins with `from`, to the name
 * in which `to` replaces `from`.  Lease, attributes and ino go along.  A key
 * that stands at a target is replaced (PUT event; its own life ends).  The
 * range written to must not overlap the one moved, save that from == to is a
 * no-op.  Nothing to move: nothing happens, moved is 0.
 * ST_TOO_MANY_OPS when more than KV_MOVE_KEYS_MAX keys would move; unless it
 * is `whole`, which ST_OLD_MEMBER refuses beside members of the first release.
 * Once every member supports format 3 (store/store.h), moved keys keep their
 * time in kv_item.written_ns.
 */
struct kv_move {
    struct bytes from;
    struct bytes to;
    bool prefix;
    bool keep_target; /* single key over an existing one: the target's lease,
                         create_revision, version and ino live on, unless the
                         source has a lease of its own */
    bool exchange;    /* single keys, both must exist: they change places */
    bool whole;       /* with prefix: however many keys there are */
    uint32_t along;   /* single keys that move with a directory, for the times:
                         the size of their path in it, with the leading '/'.
                         Needs format 3, else ST_OLD_MEMBER; 0: they do not.
                         ST_INVALID unless the list of operations exchanges all
                         keys of two directories, neither inside the other */
    /* `from` stays, and `to` becomes a hard link to it (links.h). Nothing
     * happens if `to` exists or the file has KV_LINKS_MAX names. Needs format
     * 4, else ST_OLD_MEMBER.
     * ST_INVALID with another flag, a directory marker or a lock record. */
    bool link;
};
#define KV_MOVE_KEYS_MAX 4096

enum kv_compare_result {
    KV_COMPARE_EQUAL,
    KV_COMPARE_GREATER,
    KV_COMPARE_LESS,
    KV_COMPARE_NOT_EQUAL
};
enum kv_compare_target {
    KV_COMPARE_VERSION,
    KV_COMPARE_CREATE,
    KV_COMPARE_MOD,
    KV_COMPARE_VALUE,
    KV_COMPARE_LEASE
};

/* Holds when `item <result> operand`, for every key in the range.  A key that
 * is not there compares as zeros, except KV_COMPARE_VALUE, which is false. */
struct kv_compare {
    struct kv_keys keys;
    enum kv_compare_target target;
    enum kv_compare_result result;
    int64_t number;     /* all targets but VALUE */
    struct bytes value; /* VALUE */
};

enum kv_op_type {
    KV_OP_RANGE,
    KV_OP_PUT,
    KV_OP_DELETE_RANGE,
    KV_OP_TXN,
    KV_OP_MOVE
};

struct kv_txn_spec;

struct kv_op {
    enum kv_op_type type;
    union {
        struct kv_range_spec range;
        struct kv_put put;
        struct kv_delete_range delete_range;
        const struct kv_txn_spec *txn;
        struct kv_move move;
    };
};

/* If all compares hold then `success` else `failure`, in list order, at one
 * revision; an operation sees what those before it did. */
struct kv_txn_spec {
    const struct kv_compare *compares;
    size_t compares_count;
    const struct kv_op *success;
    size_t success_count;
    const struct kv_op *failure;
    size_t failure_count;
};
#define KV_TXN_DEPTH_MAX 16 /* nesting; deeper is ST_TOO_MANY_OPS */

struct kv_txn_result;

struct kv_op_result {
    enum kv_op_type type; /* that of the operation */
    union {
        struct kv_range_result range;
        struct {
            const struct kv_item *prev; /* NULL: not asked for, or none */
        } put;
        struct {
            int64_t deleted;
            const struct kv_item *prevs; /* `deleted` of them, or NULL */
        } delete_range;
        const struct kv_txn_result *txn;
        struct {
            int64_t moved;
        } move;
    };
};

struct kv_txn_result {
    bool succeeded;
    const struct kv_op_result *results; /* one for each op that was run */
    size_t results_count;
};

enum kv_event_type { KV_EVENT_PUT, KV_EVENT_DELETE };

struct kv_event {
    enum kv_event_type type;
    struct kv_item item; /* DELETE: key, mod_revision, and ino, mtime_ns and
                            author of the deletion */
    const struct kv_item *prev; /* when asked for and still there */

    /* Extensions. */
    struct bytes moved_from; /* PUT by a move: the old key */
    struct bytes moved_to;   /* DELETE by a move: the new key */
    uint32_t along; /* by the move of a directory: as in kv_move; 0: by no such
                       move, or before format 3 */
    uint32_t groups_changed; /* how many of the key's '/'-ended prefixes, from
                                the longest up, this PUT gave their first key
                                or this DELETE took the last from */
    bool attrs_only; /* PUT that changed nothing but attributes or lease */
    /* It stands for compacted changes. For a DELETE, they may have moved the
     * key. For a PUT, they include the key's creation. */
    bool summary;
};

/* Whether a PUT brings a key that the watcher did not have. */
static inline bool kv_event_creates(const struct kv_event *e)
{
    return e->item.version == 1 || e->summary;
}

/* What every answer carries. */
struct kv_header {
    uint64_t cluster_id;
    uint64_t member_id;
    int64_t revision;
    uint64_t raft_term;
};

#endif
