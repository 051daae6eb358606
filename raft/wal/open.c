/* Opening: a new log, or the one that is there.
 *
 * Nothing is changed before the log is known to be whole.  Then, in this order:
 * what a power cut left half written behind the end is cleaned away; the
 * unvouched tail is written again and synced; a record of this opening goes
 * behind it, is synced too, and vouches for it; only then are segments that the
 * log no longer needs retired, for the mark that they are not needed may be in
 * that tail. */

#include <stdlib.h>
#include <string.h>

#include "lib/base/must.h"
#include "raft/wal/directory.h"
#include "raft/wal/internal.h"
#include "raft/wal/replay.h"

static void take_spares(struct wal *w, const struct directory *d,
                        uint32_t above_id)
{
    for (size_t i = 0; i < d->count; i++) {
        const struct found *f = &d->found[i];
        if (f->id >= w->id_next) {
            w->id_next = f->id + 1;
        }
        if (f->kind == FOUND_SPARE && f->id > above_id &&
            f->sectors == w->segment_sectors) {
            wal_add_spare(w, f->id);
        }
    }
}

static bool is_spare(const struct wal *w, uint32_t id)
{
    for (size_t i = 0; i < w->spares_count; i++) {
        if (w->spares[i] == id) {
            return true;
        }
    }
    return false;
}

static enum status clean_spares(struct wal *w, const struct directory *d,
                                struct fault *reterr)
{
    for (size_t i = 0; i < d->count; i++) {
        char name[SEGMENT_NAME_SIZE];
        struct disk_file *f = NULL;
        if (!d->found[i].unclean || !is_spare(w, d->found[i].id)) {
            continue;
        }
        segment_name(d->found[i].id, name);
        enum status st = w->disk->ops->open(w->disk, name, false, &f, reterr);
        if (st != ST_OK) {
            return st;
        }
        st = wal_clean(w, f, d->found[i].id, 0, 1, reterr);
        w->disk->ops->close(f);
        if (st != ST_OK) {
            return st;
        }
    }
    return ST_OK;
}

static enum status remove_making(struct wal *w, const struct directory *d,
                                 struct fault *reterr)
{
    struct fault why = {{0}};
    if (!d->making) {
        return ST_OK;
    }
    const enum status st = w->disk->ops->remove(w->disk, MAKING_NAME, &why);
    return st == ST_OK ? ST_OK : wal_fail(w, st, &why, reterr);
}

/* The record that says that this opening was, and thereby vouches for what is
 * before it. */
static enum status write_opening(struct wal *w, struct fault *reterr)
{
    enum status st = wal_append_state(w, reterr);
    return st == ST_OK ? wal_sync(w, reterr) : st;
}

/* --- a log that is there --- */

static bool is_used(const struct wal *w, uint32_t id)
{
    for (size_t i = 0; i < w->live_count; i++) {
        if (w->live[i].id == id) {
            return true;
        }
    }
    return is_spare(w, id);
}

/* What a crash left between a trim's mark and the end of the trim, or a damaged
 * log.  Nobody has read all of it, so none of it becomes a spare. */
static enum status remove_rest(struct wal *w, const struct directory *d,
                               struct fault *reterr)
{
    struct fault why = {{0}};
    enum status st = ST_OK;
    bool changed = false;
    for (size_t i = 0; i < d->count && st == ST_OK; i++) {
        const struct found *f = &d->found[i];
        if (!is_used(w, f->id)) {
            char name[SEGMENT_NAME_SIZE];
            segment_name(f->id, name);
            st = w->disk->ops->remove(w->disk, name, &why);
            changed = true;
        }
    }
    if (st == ST_OK && changed) {
        st = w->disk->ops->sync_names(w->disk, &why);
    }
    return st == ST_OK ? ST_OK : wal_fail(w, st, &why, reterr);
}

static enum status check_identity(const struct wal *w,
                                  const struct record_head *head,
                                  struct fault *reterr)
{
    const struct wal_options *o = &w->options;
    if ((o->cluster_id != 0 && o->cluster_id != head->cluster_id) ||
        (o->member_id != 0 && o->member_id != head->member_id)) {
        return fault_set(
            reterr, ST_INVALID,
            "the WAL belongs to member %jx of cluster %jx, but this is member "
            "%jx of cluster %jx: use this member's own data directory and WAL",
            (uintmax_t)head->member_id, (uintmax_t)head->cluster_id,
            (uintmax_t)o->member_id, (uintmax_t)o->cluster_id);
    }
    return ST_OK;
}

static enum status go_on(struct wal *w, const struct directory *d,
                         struct replay *r, struct raft_hard_state hard_state,
                         struct fault *reterr)
{
    char name[SEGMENT_NAME_SIZE];
    w->live = r->run;
    w->live_count = r->count;
    r->run = NULL;
    const uint32_t last_id = w->live[w->live_count - 1].id;
    take_spares(w, d, last_id);
    w->next = r->next;
    w->synced = r->synced;
    w->chain = r->chain;
    must(r->opening_max < UINT32_MAX);
    w->opening = r->opening_max + 1;
    w->hard_state = hard_state;
    w->start_index = r->head.start_index;
    w->start_term = r->head.start_term;
    w->last_index = r->last_index;
    w->last_term = r->last_term;
    segment_name(last_id, name);
    enum status st = remove_making(w, d, reterr);
    if (st == ST_OK) {
        st = clean_spares(w, d, reterr);
    }
    if (st == ST_OK) {
        st = w->disk->ops->open(w->disk, name, false, &w->file, reterr);
    }
    if (st == ST_OK && r->unclean_end > 0) {
        st = wal_clean(w, w->file, last_id, w->next, r->unclean_end, reterr);
    }
    if (st == ST_OK) {
        st = wal_rewrite_tail(w, reterr);
    }
    if (st == ST_OK) {
        st = wal_sync(w, reterr);
    }
    if (st == ST_OK) {
        st = write_opening(w, reterr);
    }
    return st == ST_OK ? remove_rest(w, d, reterr) : st;
}

/* Returns a damaged file that may be newer than all that can be read, or NULL.
 * A segment is begun for an entry that does not fit into the `unused` sectors
 * of the previous one. A file with less than that in it was only a spare. */
static const struct found *find_lost(const struct wal *w,
                                     const struct directory *d,
                                     uint32_t above_id, uint32_t unused)
{
    for (size_t i = d->count; i-- > 0 && d->found[i].id > above_id;) {
        const struct found *f = &d->found[i];
        if (f->kind == FOUND_DAMAGED &&
            (f->written_max == 0 ||
             f->written_max + wal_sectors_kept(w) >= unused)) {
            return f;
        }
    }
    return NULL;
}

static enum status
open_old(struct wal *w, const struct directory *d, const struct found *last,
         void (*entry)(void *arg, const struct raft_entry *e), void *arg,
         struct wal_recovery *ret_recovery, struct fault *reterr)
{
    const bool has_head = last->why == NULL;
    enum status st = has_head ? check_identity(w, &last->head, reterr) : ST_OK;
    if (st != ST_OK) {
        return st;
    }
    w->cluster_id = has_head ? last->head.cluster_id : w->options.cluster_id;
    w->member_id = has_head ? last->head.member_id : w->options.member_id;
    struct replay r = {0};
    st = replay_log(w, d, last, entry, arg, ret_recovery, &r, reterr);
    const struct found *lost =
        find_lost(w, d, last->id, st == ST_OK ? last->sectors - r.next : 0);
    if (lost != NULL && (st == ST_OK || st == ST_CORRUPT)) {
        ret_recovery->end_is_known = false;
        st = replay_corrupt(reterr, lost->id, 0, lost->why);
    }
    if (w->options.applied_index > 0) {
        w->erased_below = last->id + 1; /* a bad block is not used again */
    }
    if (st == ST_OK && r.opening_max == UINT32_MAX) {
        st = replay_corrupt(
            reterr, last->id, 0,
            "the restart counter stored in the WAL has an invalid value");
    }
    if (st == ST_OK) {
        st = go_on(w, d, &r, ret_recovery->hard_state, reterr);
    }
    replay_fini(&r);
    return st;
}

/* --- a new one --- */

/* Begins the log that *w describes in a segment above all that are there; what
 * is there goes. */
static enum status begin(struct wal *w, const struct directory *d,
                         uint32_t flags, struct fault *reterr)
{
    uint32_t above_id = 0;
    for (size_t i = 0; i < d->count; i++) {
        if (d->found[i].kind != FOUND_SPARE) {
            above_id = d->found[i].id;
        }
    }
    w->opening = 1;
    take_spares(w, d, above_id);
    enum status st = remove_making(w, d, reterr);
    if (st == ST_OK) {
        st = clean_spares(w, d, reterr);
    }
    if (st == ST_OK) {
        st = wal_make_spares(w, 1, reterr);
    }
    if (st == ST_OK) {
        st = wal_roll(w, flags, reterr);
    }
    if (st == ST_OK) {
        st = write_opening(w, reterr);
    }
    return st == ST_OK ? remove_rest(w, d, reterr) : st;
}

/* A first start waits for no more than this to be written; its first segment is
 * a short one, and the next is made by who tends the log. */
#define FIRST_SECTORS (((uint32_t)16 << 20) / SECTOR_SIZE)

static enum status open_new(struct wal *w, const struct directory *d,
                            struct wal_recovery *ret_recovery,
                            struct fault *reterr)
{
    const uint32_t whole = w->segment_sectors;
    w->cluster_id = w->options.cluster_id;
    w->member_id = w->options.member_id;
    w->segment_sectors = whole < FIRST_SECTORS ? whole : FIRST_SECTORS;
    const enum status st = begin(w, d, 0, reterr);
    w->segment_sectors = whole;
    ret_recovery->cluster_id = w->cluster_id;
    ret_recovery->member_id = w->member_id;
    return st;
}

static enum status
open_what_is_there(struct wal *w, const struct directory *d,
                   void (*entry)(void *arg, const struct raft_entry *e),
                   void *arg, struct wal_recovery *ret_recovery,
                   struct fault *reterr)
{
    const struct found *last = NULL;
    for (size_t i = 0; i < d->count; i++) {
        const struct found *f = &d->found[i];
        last = f->kind == FOUND_LIVE ? f : last;
    }
    const struct found *damaged = last != NULL
                                      ? find_lost(w, d, last->id, last->sectors)
                                      : find_lost(w, d, 0, 0);
    if (damaged != NULL) {
        return replay_corrupt(reterr, damaged->id, 0, damaged->why);
    }
    if (last == NULL) {
        return open_new(w, d, ret_recovery, reterr);
    }
    return open_old(w, d, last, entry, arg, ret_recovery, reterr);
}

/* Hands the log over, or closes it. */
static enum status finish(struct wal *w, enum status st, struct wal **ret,
                          struct fault *reterr)
{
    const bool is_first =
        w->live_count == 1 && w->live[0].sectors == FIRST_SECTORS;
    if (st == ST_OK && !is_first && wal_may_grow(w)) {
        /* A full disk fails nothing yet. */
        st = wal_make_spares(w, 1, reterr);
        st = st == ST_NO_SPACE ? ST_OK : st;
    }
    if (st != ST_OK) {
        wal_close(w);
        return st;
    }
    wal_publish_room(w);
    *ret = w;
    return ST_OK;
}

enum status wal_open(struct disk *disk, const struct wal_options *options,
                     void (*entry)(void *arg, const struct raft_entry *e),
                     void *arg, struct wal_recovery *ret_recovery,
                     struct wal **ret, struct fault *reterr)
{
    struct wal *w = wal_new(disk, options);
    struct directory d = {0};
    *ret = NULL;
    *ret_recovery = (struct wal_recovery){0};
    enum status st = directory_read(disk, &d, reterr);
    if (st == ST_OK) {
        st = open_what_is_there(w, &d, entry, arg, ret_recovery, reterr);
        ret_recovery->has_first_segment =
            w->live_count > 0 && w->live[0].id == 1;
        memcpy(ret_recovery->unknown_file, d.foreign, sizeof d.foreign);
        directory_fini(&d);
    }
    return finish(w, st, ret, reterr);
}

enum status wal_mend(struct disk *disk, const struct wal_options *options,
                     const struct wal_recovery *found, uint64_t index,
                     uint64_t term, struct wal **ret, struct fault *reterr)
{
    must(found->end_is_known && found->damaged_text[0] != '\0');
    struct wal *w = wal_new(disk, options);
    struct directory d = {0};
    *ret = NULL;
    w->cluster_id = found->cluster_id;
    w->member_id = found->member_id;
    w->hard_state = found->hard_state;
    w->hard_state.commit = index;
    w->start_index = w->last_index = index;
    w->start_term = w->last_term = term;
    enum status st = directory_read(disk, &d, reterr);
    if (st == ST_OK) {
        st = begin(w, &d, RECORD_RESET, reterr);
        directory_fini(&d);
    }
    return finish(w, st, ret, reterr);
}
