/* kv's requests as etcd's messages, and etcd's answers as kv's results.
 *
 * Results borrow from the answer and from an arena.  An answer is another
 * program's word: everything in it is checked, and bounded in what it makes us
 * allocate; ST_IO when it is not what was asked for. */
#ifndef CLIENT_MESSAGE_H
#define CLIENT_MESSAGE_H

#include "lib/base/arena.h"
#include "lib/kv/kv.h"
#include "lib/proto/wire.h"

/* --- requests: appended to a buffer --- */

/* with_values: even of keys_only, for their sizes are wanted. */
void message_write_range(struct buf *to, const struct kv_range_spec *spec,
                         bool with_values);
/* Read-only: all its ranges are as serializable as its first.  Plain: for a
 * store that knows nothing of lib/proto/extension.h. */
void message_write_txn(struct buf *to, const struct kv_txn_spec *spec,
                       bool read_only, bool plain);
/* A transaction that the store can run; a plain one knows nothing of
 * lib/proto/extension.h.  ST_UNSUPPORTED: not so. */
enum status message_check_txn(const struct kv_txn_spec *spec, unsigned depth,
                              bool plain) MUST_USE;
bool message_txn_is_read(const struct kv_txn_spec *spec);
/* The put that has kv_put.behind; NULL: none. */
const struct kv_put *message_txn_append(const struct kv_txn_spec *spec);
bool message_txn_writes(const struct kv_txn_spec *spec);
void message_write_watch(struct buf *to, const struct kv_watch *watch,
                         int64_t start_revision, bool is_feed);
void message_write_progress(struct buf *to);
void message_write_unwatch(struct buf *to, int64_t id);

/* --- answers --- */

/* The header of any answer; zeros where there is none. */
enum status message_read_header(struct bytes answer,
                                struct kv_header *ret) MUST_USE;
enum status message_read_range(struct arena *a, struct bytes answer,
                               const struct kv_range_spec *spec,
                               struct kv_range_result *ret) MUST_USE;
/* Of Mount.Range for one key: the item has a part of its value. */
enum status message_read_part(struct arena *a, struct bytes answer,
                              const struct kv_range_spec *spec,
                              struct kv_range_result *ret) MUST_USE;
enum status message_read_txn(struct arena *a, struct bytes answer,
                             const struct kv_txn_spec *spec,
                             struct kv_txn_result *ret) MUST_USE;
enum status message_read_lease(struct arena *a, struct bytes answer,
                               enum kv_lease_op op,
                               struct kv_lease_result *ret) MUST_USE;

struct message_watch {
    int64_t id, compact_revision;
    int64_t stamp_revision, stamp_ns; /* of a feed */
    bool created, canceled;
    struct bytes reason;
    struct kv_header header;
    const struct kv_event *events;
    size_t events_count;
};
enum status message_read_watch(struct arena *a, struct bytes answer,
                               struct message_watch *ret) MUST_USE;

struct message_status {
    const char *error; /* for client_member_error() */
    struct kv_header header;
    struct kv_status facts; /* without header and members */
    uint64_t commit_index;
    uint64_t members_hash; /* 0: the member sends no beats */
    uint64_t slack_ms;
    bool is_learner;
    bool no_space;   /* a NOSPACE alarm is up */
    bool is_damaged; /* its store is, and awaits its repair */
};
/* A StatusRequest that spares the member the checks for its warnings. */
void message_write_status(struct buf *to);
enum status message_read_status(struct bytes answer,
                                struct message_status *ret) MUST_USE;
enum status message_read_members(struct arena *a, struct bytes answer,
                                 uint64_t self, struct kv_member **ret,
                                 size_t *ret_count) MUST_USE;

#endif
