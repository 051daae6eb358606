/* Puts and deletes: the new versions they make. */

#include "lib/base/must.h"
#include "lib/kv/checkpoints.h"
#include "store/apply.h"
#include "store/large/chunks.h"
#include "store/lease.h"
#include "store/mvcc/file_numbers.h"
#include "store/mvcc/links.h"
#include "store/mvcc/steps.h"

void change_record(struct apply *a, struct bytes key, struct version *v)
{
    must(a->sub < UINT32_MAX);
    if (a->sub == 0 && a->corrects_times) {
        timeline_add(a->s, a->revision, v->mtime_ns);
    } else if (a->sub == 0) {
        a->s->timeline.newest_ns = v->mtime_ns;
    }
    if (bytes_starts_with(key, KV_CHECKPOINTS_PREFIX)) {
        a->s->standbys.changed_revision = a->revision;
    }
    v->mod_revision = a->revision;
    v->sub = a->sub++;
    v->author = a->author;
    v->author_number = 0;
    memtable_add(a->s->active, key, v);
}

/* The put's version on top of the one before it (NULL: a new key). */
static struct version put_version(const struct apply *a,
                                  const struct kv_put *put,
                                  const struct version *prev)
{
    struct version v = {
        .create_revision = prev == NULL ? a->revision : prev->create_revision,
        .version = prev == NULL ? 1 : prev->version + 1,
        .lease = put->lease,
        .value = put->value,
        .attrs = put->attrs,
        .mtime_ns = a->time_ns,
    };
    if (prev != NULL) {
        v.mtime_ns = apply_time_after(a, prev->mtime_ns);
        v.ino = prev->ino;
        v.attrs_only = put->ignore_value;
        if (put->ignore_value) {
            v.value = prev->value;
            v.value_size = prev->value_size;
            v.pieced = prev->pieced;
            v.whole_crc = prev->whole_crc;
        }
        if (put->ignore_lease || put->keep_lease) {
            v.lease = prev->lease;
        }
        if (!put->set_attrs) {
            v.attrs = prev->attrs;
        }
        if (!put->set_attrs && a->keeps_times) {
            v.attrs_older =
                put->ignore_value ? prev->attrs_older : v.attrs.size > 0;
            v.written_ns = put->ignore_value ? version_written_ns(prev) : 0;
        }
    }
    return v;
}

enum status change_put(struct apply *a, const struct kv_put *put,
                       const struct kv_item **ret_prev)
{
    struct version prev;
    bool found;
    *ret_prev = NULL;
    enum status st =
        find_live(a->s, put->key, a->revision, &found, &prev, a->reterr);
    if (st == ST_OK && found &&
        (put->prev_kv || put->ignore_value || put->splice != NULL)) {
        st = version_check(a->s, put->key, &prev, a->reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    must(found || !(put->ignore_value || put->ignore_lease)); /* validated */
    if (found && put->prev_kv) {
        struct kv_item *item = arena_get(a->arena, sizeof *item);
        struct version old = prev;
        st =
            item_of_version(a->s, a->arena, put->key, &old,
                            (struct item_shape){.copy = true}, item, a->reterr);
        *ret_prev = item;
    }
    struct version v = put_version(a, put, found ? &prev : NULL);
    if (st == ST_OK && put->splice != NULL) {
        st = value_splice(a, put, found ? &prev : NULL, &v);
        if (put->splice->sets_times_sum && put->set_attrs && v.attrs.size > 0) {
            version_set_times_sum(a, &v);
        }
    } else if (st == ST_OK && a->appends && put->keep_lease &&
               put->value.size >= FILE_PIECED_MIN) {
        /* Only mounts set keep_lease. */
        st = value_append(a, &(struct version){0}, NULL, put->value, &v);
    }
    if (st == ST_OK && !found) {
        st = groups_add(a, put->key, 0, &v.ino, &v.groups_changed);
    }
    if (st == ST_OK) {
        st = links_put(a, put, found ? &prev : NULL, &v);
    }
    if (st == ST_OK) {
        lease_change(a, put->key, found ? prev.lease : 0, v.lease);
        file_numbers_change(a->s, found ? &prev : NULL, &v);
        a->s->state.numbers.keys_count += found ? 0 : 1;
        change_record(a, put->key, &v);
    }
    return st;
}

enum status change_move_away(struct apply *a, struct bytes key,
                             const struct version *live, struct bytes moved_to,
                             uint32_t along)
{
    struct version v = {
        .tombstone = true,
        .ino = live->ino,
        .mtime_ns = apply_time_after(a, live->mtime_ns),
        .moved = moved_to.size > 0,
        .other = moved_to,
        .along = along,
    };
    enum status st = groups_remove(a, key, &v.groups_changed);
    st = st == ST_OK ? links_leave(a, key, live, v.moved) : st;
    if (st == ST_OK) {
        must(a->s->state.numbers.keys_count > 0);
        a->s->state.numbers.keys_count--;
        lease_change(a, key, live->lease, 0);
        file_numbers_change(a->s, live, NULL);
        change_record(a, key, &v);
    }
    return st == ST_OK ? steps_pass(a->s, 1) : st;
}

enum status change_delete(struct apply *a, struct bytes key,
                          const struct version *live)
{
    return change_move_away(a, key, live, BYTES_NONE, 0);
}

static enum status delete_single(struct apply *a, struct bytes key,
                                 int64_t *ret_deleted)
{
    struct version live;
    bool found;
    const enum status st =
        find_live(a->s, key, a->revision, &found, &live, a->reterr);
    if (st != ST_OK || !found) {
        return st;
    }
    *ret_deleted = 1;
    return change_delete(a, key, &live);
}

/* In one pass: what is deleted stands behind the merge, which is never moved
 * back. */
static enum status delete_many(struct apply *a, const struct kv_keys *keys,
                               int64_t *ret_deleted)
{
    if (!keys_unbounded(keys) && bytes_compare(keys->end, keys->key) <= 0) {
        return ST_OK;
    }
    struct merge m = {0};
    enum status st =
        merge_open_on(&m, a->s, a->revision, keys, a->arena, a->reterr);
    while (st == ST_OK) {
        struct bytes key;
        struct version live;
        bool found;
        st = merge_next(&m, &found, &key, &live, a->reterr);
        if (st != ST_OK || !found) {
            break;
        }
        (*ret_deleted)++;
        st = change_delete(a, key, &live);
    }
    merge_close(&m);
    return st;
}

enum status change_delete_range(struct apply *a,
                                const struct kv_delete_range *d,
                                struct kv_op_result *ret)
{
    struct kv_range_result prevs = {.items = NULL};
    int64_t deleted = 0;
    enum status st = ST_OK;
    if (d->prev_kv) {
        const struct kv_range_spec all = {.keys = d->keys};
        st = txn_read(a, &all, a->revision, &prevs);
    }
    if (st == ST_OK) {
        st = keys_single(&d->keys) ? delete_single(a, d->keys.key, &deleted)
                                   : delete_many(a, &d->keys, &deleted);
    }
    must(st != ST_OK || !d->prev_kv || a->is_cut || prevs.count == deleted);
    ret->delete_range.deleted = deleted;
    ret->delete_range.prevs = prevs.items;
    return st;
}
