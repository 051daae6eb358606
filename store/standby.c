#include "store/standby.h"

#include "lib/base/codec.h"
#include "lib/kv/checkpoints.h"
#include "lib/kv/prefix.h"
#include "store/internal.h"

/* Such keys, as those of file locks, are not mirrored. */
#define RESERVED     ((struct bytes){(const uint8_t *)"\0keelfs/", 8})
#define RESERVED_END ((struct bytes){(const uint8_t *)"\0keelfs0", 8})

/* --- finding the standbys --- */

/* Reads a StandbyCheckpoint of lib/proto/standby.proto. A damaged one counts as
 * none. */
static bool is_guarded(struct bytes checkpoint)
{
    enum {
        VARINT = 0,
        SIZED = 2,
        PROMOTED_TAG = 4 << 3,
        GUARDED_TAG = 16 << 3
    };
    struct reader r = reader_of(checkpoint);
    bool is_promoted = false, wants_guard = false;
    while (reader_ok(&r) && !reader_done(&r)) {
        const uint64_t tag = read_varint(&r);
        if (tag % 8 == SIZED) {
            (void)read_sized(&r);
        } else if (tag % 8 == VARINT) {
            const bool is_set = read_varint(&r) != 0;
            is_promoted |= is_set && tag == PROMOTED_TAG;
            wants_guard |= is_set && tag == GUARDED_TAG;
        } else {
            return false;
        }
    }
    return reader_ok(&r) && wants_guard && !is_promoted;
}

/* After a failed read, writes pass, and the mirror's audit finds them. */
static void read_prefixes(struct store *s)
{
    const struct kv_range_spec spec = {.keys = KV_CHECKPOINTS};
    const struct store_counts counts = s->counts;
    struct store_results memory = {0};
    struct kv_range_result all;
    struct fault unused;
    buf_clear(&s->standbys.prefixes);
    if (store_range(s, &spec, &memory, &all, &unused) == ST_OK) {
        s->standbys.read_revision = store_revision(s);
        for (size_t i = 0; i < all.items_count; i++) {
            if (is_guarded(all.items[i].value)) {
                write_sized(
                    &s->standbys.prefixes,
                    bytes_after(all.items[i].key, KV_CHECKPOINTS_PREFIX.size));
            }
        }
    }
    s->counts = counts;
    arena_fini(&memory.arena);
}

struct bytes store_standbys(struct store *s)
{
    const struct standbys *all = &s->standbys;
    if (all->read_revision == 0 || all->read_revision < all->changed_revision) {
        read_prefixes(s);
    }
    return buf_bytes(&all->prefixes);
}

/* --- checking a transaction --- */

static bool is_mirrored(struct bytes key, struct bytes prefix)
{
    return bytes_starts_with(key, prefix) && !bytes_starts_with(key, RESERVED);
}

static bool moves_mirrored(const struct kv_move *m, struct bytes key,
                           struct bytes prefix)
{
    return is_mirrored(key, prefix) ||
           (m->prefix && bytes_starts_with(prefix, key));
}

/* For a standby of all keys, the keys of a mount count as all. */
static bool covers(const struct kv_keys *keys, struct bytes prefix)
{
    scoped_arena arena = {0};
    const struct bytes start = prefix.size > 0 ? prefix : bytes_of("/");
    return !keys_single(keys) && bytes_compare(keys->key, start) <= 0 &&
           (keys_unbounded(keys) ||
            bytes_compare(keys->end, prefix_end(&arena, start)) >= 0);
}

static bool deletes_part(const struct kv_keys *keys, struct bytes prefix)
{
    if (keys_single(keys)) {
        return is_mirrored(keys->key, prefix);
    }
    const bool is_reserved = bytes_starts_with(keys->key, RESERVED) &&
                             !keys_unbounded(keys) &&
                             bytes_compare(keys->end, RESERVED_END) <= 0;
    return !is_reserved && keys_reach_into(keys, prefix) &&
           !covers(keys, prefix);
}

struct verdict {
    bool changes_keys, writes_checkpoint;
};

static void judge(const struct kv_txn_spec *txn, struct bytes prefix,
                  struct verdict *v)
{
    for (size_t i = 0; i < txn->success_count + txn->failure_count; i++) {
        const struct kv_op *op = i < txn->success_count
                                     ? &txn->success[i]
                                     : &txn->failure[i - txn->success_count];
        switch (op->type) {
        case KV_OP_RANGE:
            break;
        case KV_OP_PUT:
            v->changes_keys |= is_mirrored(op->put.key, prefix);
            v->writes_checkpoint |=
                bytes_starts_with(op->put.key, KV_CHECKPOINTS_PREFIX) &&
                bytes_equal(
                    bytes_after(op->put.key, KV_CHECKPOINTS_PREFIX.size),
                    prefix);
            break;
        case KV_OP_DELETE_RANGE:
            v->changes_keys |= deletes_part(&op->delete_range.keys, prefix);
            break;
        case KV_OP_TXN:
            judge(op->txn, prefix, v);
            break;
        case KV_OP_MOVE:
            v->changes_keys |=
                moves_mirrored(&op->move, op->move.from, prefix) ||
                moves_mirrored(&op->move, op->move.to, prefix);
            break;
        }
    }
}

enum status store_check_standbys(struct store *s, const struct kv_txn_spec *txn)
{
    struct reader r = reader_of(store_standbys(s));
    while (!reader_done(&r)) {
        struct verdict v = {false, false};
        judge(txn, read_sized(&r), &v);
        if (v.changes_keys && !v.writes_checkpoint) {
            return ST_STANDBY;
        }
    }
    return ST_OK;
}
