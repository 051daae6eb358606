/* Serializes a mount's state for a handover (fs/handover.c).
 *
 * A function that takes a struct fs_carry either writes an object, or reads it
 * into a new one. One function does both, so that the two cannot differ. The
 * input was written by keelfs and has a checksum. Even so, an invalid reference
 * only makes the reading fail.
 */
#ifndef FS_CORE_SERIALIZE_H
#define FS_CORE_SERIALIZE_H

#include "fs/core/internal.h"
#include "lib/base/codec.h"
#include "lib/base/payload.h"
#include "lib/kv/attr_record.h"

/* Each change to the format needs a new version, and a new field is read only
 * from that version on. The versions that the last release writes are read. */
#define FS_CARRY_VERSION_MIN 5
#define FS_CARRY_PAST_VALUES 6 /* shared values of .keelfs/at */
#define FS_CARRY_SPARSE      6 /* fs/file/sparse.h */
#define FS_CARRY_LOG_LINES   7 /* fs/control/log_lines.h */
#define FS_CARRY_VERSION_MAX 7
/* For the journal and the terms. */
#define FS_CARRY_VERSION_USUAL 5

struct fs_carry {
    struct fs *fs;
    uint32_t version;
    bool loads;
    /* The data is one object's journal record, not a whole handover state. */
    bool is_journal;
    /* The replays that are loaded so far, as an array of struct fs_op *. */
    struct buf ops;
    struct buf *to;     /* the output, when saving */
    struct reader from; /* the input, when loading */

    /* The payloads saved or loaded so far, so that a payload with several
     * references is written only once. */
    struct hmap payloads_seen;
    struct payload **payloads;
    size_t payloads_count, payloads_capacity;
};
void fs_carry_fini(struct fs_carry *c);

void fs_carry_u64(struct fs_carry *c, uint64_t *v);
void fs_carry_u32(struct fs_carry *c, uint32_t *v);
void fs_carry_i64(struct fs_carry *c, int64_t *v);
void fs_carry_int(struct fs_carry *c, int *v);
void fs_carry_bool(struct fs_carry *c, bool *v);
void fs_carry_buf(struct fs_carry *c, struct buf *b);
void fs_carry_payload(struct fs_carry *c, struct payload **p);
void fs_carry_timer(struct fs_carry *c, struct fs_timer *timer);
/* Saves or restores an attribute record, without its byte strings, `raises` and
 * `version`. */
void fs_carry_record(struct fs_carry *c, struct fs_record *r);

/* Selects one of the functions above by type. Enums count as numbers. */
#define CARRY(c, what)                                                         \
    _Generic(&(what),                                                          \
        uint64_t *: fs_carry_u64,                                              \
        uint32_t *: fs_carry_u32,                                              \
        int64_t *: fs_carry_i64,                                               \
        int *: fs_carry_int,                                                   \
        bool *: fs_carry_bool,                                                 \
        struct buf *: fs_carry_buf,                                            \
        struct payload **: fs_carry_payload,                                   \
        struct fs_timer *: fs_carry_timer,                                     \
        struct fs_record *: fs_carry_record)((c), &(what))

/* Saves or restores the number of elements that follow, and returns it. Returns
 * 0 if the input is too short for that many. */
size_t fs_carry_count(struct fs_carry *c, size_t count);
size_t fs_carry_list(struct fs_carry *c, const struct list *l);

/* Saves or restores a pointer to an inode, which may be NULL. The inode must
 * have been restored already, and its reference count is not changed. */
void fs_carry_node(struct fs_carry *c, struct fs_node **n);
/* Like fs_carry_node(), but restoring takes a reference to the inode. */
void fs_carry_held(struct fs_carry *c, struct fs_node **n);

/* --- the state of each module --- */

/* Each of these saves or restores the state of one module. The inodes must come
 * first, because the other modules refer to them. */
void fs_nodes_carry(struct fs_carry *c);
void fs_handles_carry(struct fs_carry *c);
void fs_listings_carry(struct fs_carry *c);
void fs_inheritance_carry(struct fs_carry *c);
void fs_coherence_carry(struct fs_carry *c);
void fs_locks_carry(struct fs_carry *c);
void fs_ops_carry(struct fs_carry *c);
void fs_control_carry(struct fs_carry *c);
void fs_locals_carry(struct fs_carry *c);

/* --- records of the journal (fs/recovery.c) --- */

/* These functions save and load the journal record of a single object. They
 * write nothing if the object needs no record. */
struct fs_handle;
struct fs_listing;
struct fs_local;
struct fs_locked;
struct fs_op;
void fs_node_save(struct fs_carry *c, struct fs_node *n);
void fs_node_load(struct fs_carry *c);
/* Reads an inode's journal record a second time, once all inodes are loaded, to
 * restore its references to other inodes. */
void fs_node_load_references(struct fs_carry *c);
void fs_local_save(struct fs_carry *c, const struct fs_local *l);
void fs_local_load(struct fs_carry *c);
void fs_holds_carry(struct fs_carry *c);
void fs_handle_save(struct fs_carry *c, const struct fs_handle *h);
void fs_handle_load(struct fs_carry *c);
void fs_listing_save(struct fs_carry *c, struct fs_listing *l);
void fs_listing_load(struct fs_carry *c);
void fs_locked_save(struct fs_carry *c, struct fs_locked *l);
void fs_locked_load(struct fs_carry *c);
/* Marks the loaded locks as lost, and kills the holders as lost_locks says.
 */
void fs_locks_lose_loaded(struct fs *fs);
void fs_ops_touch(struct fs *fs);
void fs_op_save(struct fs_carry *c, struct fs_op *op);
void fs_op_load(struct fs_carry *c);
/* Queues c->ops in their original order. */
void fs_ops_requeue(struct fs_carry *c);

#endif
