/* Carrying out a transaction: what apply.c, txn.c, change.c, move.c and
 * groups.c share. */
#ifndef STORE_APPLY_H
#define STORE_APPLY_H

#include "lib/base/must.h"
#include "lib/base/omap.h"
#include "lib/kv/skew.h"
#include "store/command.h"
#include "store/internal.h"

/* One command being applied. */
struct apply {
    struct store *s;
    struct arena *arena; /* of the outcome */
    int64_t time_ns;     /* of the command's stamp */
    int64_t revision;    /* that of its changes: one more than the store's */
    uint32_t sub;        /* of the next change; 0: nothing changed yet */
    uint32_t pieces;     /* made so far */
    bool reads_only;     /* results may be borrowed from memtable and map */
    /* The results exceed their memory limit, and are incomplete. The limit is
     * this member's own, so it must not affect any change. */
    bool is_cut;
    uint64_t results_bytes; /* that they take in the arena */
    struct bytes author;    /* of the command */
    struct fault *reterr;

    bool along; /* the keys being moved go with a directory above them */
    uint32_t along_size; /* kv_move.along, if they move one by one */
    bool keeps_times;    /* the command's format is FORMAT_TIMES or later */
    bool appends;        /* likewise FORMAT_APPENDS */
    bool corrects_times; /* likewise TIMELINE_FORMAT */
    /* While a prefix is moved: new groups below `to` take over the identity of
     * those they replace. */
    const struct kv_move *moving;
    struct omap linked; /* private to store/mvcc/links.c */
};

/* What a reader within the command takes for the newest revision. */
static inline int64_t apply_newest(const struct apply *a)
{
    return a->sub > 0 ? a->revision : a->revision - 1;
}
/* Returns the commit time of a key's next version. */
static inline int64_t apply_time_after(const struct apply *a, int64_t earlier)
{
    return kv_time_after(earlier, a->time_ns,
                         a->corrects_times ? KV_COMMIT_SKEW_NS : UINT64_MAX);
}

/* In commands of this format or later, moved keys and groups keep their time.
 * The command's format decides, not the store's: a member that does not know
 * the rule then refuses the command instead of applying it differently. */
#define FORMAT_TIMES 3

/* The number of a new piece of a value: of its entry, and the place in that. */
static inline uint64_t apply_piece_id(struct apply *a)
{
    must(a->pieces < 1U << 20);
    return ((a->s->state.numbers.index + 1) << 20) + a->pieces++;
}

/* --- apply.c --- */

/* What the command says, but for the index; a failure is the store's. */
enum status apply_command(struct store *s, const struct command *c,
                          uint64_t term, struct store_outcome *ret,
                          struct fault *reterr) MUST_USE;

/* --- compare.c --- */

/* Whether all compares hold at the revision. */
enum status compare_all(const struct store *s, const struct kv_compare *list,
                        size_t count, int64_t revision, bool *ret,
                        struct fault *reterr) MUST_USE;

/* --- txn.c --- */

/* The way through nested transactions, decided before anything is done. */
struct path {
    bool succeeded;
    const struct kv_op *ops; /* of the branch taken */
    size_t ops_count;
    const struct path *inner; /* of the i-th operation, where that is one */
};

enum status txn_decide(const struct store *s, const struct kv_txn_spec *txn,
                       struct arena *arena, struct path *ret,
                       struct fault *reterr) MUST_USE;
/* Everything that may be refused, before anything is done (etcd rule 7). */
enum status txn_validate(const struct store *s, const struct path *path,
                         bool *ret_broken, struct fault *reterr) MUST_USE;
/* After that only the store itself can fail. */
enum status txn_run(struct apply *a, const struct path *path,
                    struct kv_txn_result *ret) MUST_USE;
/* Reads a range for the results, within their limit (apply.is_cut). */
enum status txn_read(struct apply *a, const struct kv_range_spec *range,
                     int64_t newest, struct kv_range_result *ret) MUST_USE;

/* --- change.c --- */

enum status change_put(struct apply *a, const struct kv_put *put,
                       const struct kv_item **ret_prev) MUST_USE;
enum status change_delete_range(struct apply *a,
                                const struct kv_delete_range *d,
                                struct kv_op_result *ret) MUST_USE;
/* Takes a live key away. */
enum status change_delete(struct apply *a, struct bytes key,
                          const struct version *live) MUST_USE;
/* The same for the old name of a move; `along` as in kv_event. */
enum status change_move_away(struct apply *a, struct bytes key,
                             const struct version *live, struct bytes moved_to,
                             uint32_t along) MUST_USE;
/* Completes a version (revision, place, author) and puts it into the memtable.
 */
void change_record(struct apply *a, struct bytes key, struct version *v);

/* --- move.c --- */

enum status move_validate(const struct store *s, const struct kv_move *m,
                          bool *ret_broken, struct fault *reterr) MUST_USE;
/* The two directories that m->along names, with their final '/'.  False, and
 * nothing is set: it is 0, or no path that both keys end in. */
bool move_directories(const struct kv_move *m, struct bytes *ret_from,
                      struct bytes *ret_to);
enum status move_run(struct apply *a, const struct kv_move *m,
                     int64_t *ret_moved) MUST_USE;

/* --- groups.c --- */

/* A key became live. `ino`: the identity it brings along, or 0. *ret_ino is
 * the one it has from now on, *ret_changed how many groups came to be. */
enum status groups_add(struct apply *a, struct bytes key, uint64_t ino,
                       uint64_t *ret_ino, uint32_t *ret_changed) MUST_USE;
/* A key is live no more; *ret_changed: how many groups ceased to be. */
enum status groups_remove(struct apply *a, struct bytes key,
                          uint32_t *ret_changed) MUST_USE;
/* The entry that the key is was replaced by another one. */
enum status groups_touch(struct apply *a, struct bytes key) MUST_USE;
/* The groups in the last `along` bytes of `key` get the times that those of
 * `other` had before this revision.  Both keys end in the same such bytes. */
enum status groups_exchanged(struct apply *a, struct bytes key,
                             struct bytes other, size_t along) MUST_USE;

#endif
