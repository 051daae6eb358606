/* Takes expired locks again while their holders are paused (fs-L13). That is
 * safe only if no other mount has had a record of the file since this mount's
 * record ended.
 *
 * 1. The record is written again, and the watch must deliver it before any
 *    record of another mount.
 * 2. A compaction could have hidden such a record from the watch. So a read at
 * a revision from before the expiry must still succeed afterwards. */

#include "fs/file/overdue.h"
#include "fs/lock/state.h"

/* A mount of a prefix sees no records that name a key outside it (fs-L6), so
 * the file must have had only one name. */
static bool has_one_name(const struct fs_locked *l)
{
    const struct fs_node *n = fs_node_numbered(l->fs, l->own.locks[0].inode);
    return n != NULL && n->link == NULL &&
           bytes_equal(fs_node_key(n), buf_bytes(&l->name));
}

static bool may_reclaim(const struct fs_locked *l)
{
    const struct fs *fs = l->fs;
    const struct fs_locks *s = fs->locks;
    bool has_only_mutexes = l->own.count > 0;
    for (size_t i = 0; i < l->own.count; i++) {
        has_only_mutexes &= fs_lock_is_mutex(&l->own.locks[i]);
    }
    /* A lock that ends before its lease can have expired was freed by hand. */
    const bool has_expired =
        l->reclaims_from != 0 ||
        (s->session != 0 && fs_lock_session_left_ns(fs) <= 0);
    const bool sees_all = s->renewed_revision > 0;
    return fs->options.lost_locks == FS_LOST_PAUSE && has_only_mutexes &&
           has_expired && sees_all && list_is_empty(&l->others) &&
           (!fs_locks_are_scoped(fs) || has_one_name(l));
}

void fs_reclaim_or_lose(struct fs_locked *l)
{
    struct fs_locks *s = l->fs->locks;
    if (!may_reclaim(l)) {
        fs_locked_lose(l);
        return;
    }
    if (l->reclaims_from == 0) {
        l->reclaims_from = s->renewed_revision;
    }
    s->may_be_reclaiming = true;
    l->first_revision = fs_locked_tenure(l);
    fs_locked_forget_record(l);
    fs_locked_touch(l);
}

void fs_reclaim_guard(struct fs_locked *l, struct kv_txn_spec *spec)
{
    const struct kv_keys file = {.key = buf_bytes(&l->name)};
    if (fs_locks_are_scoped(l->fs)) { /* it was not moved or linked either */
        l->compares[spec->compares_count++] =
            (struct kv_compare){.keys = file,
                                .target = KV_COMPARE_MOD,
                                .result = KV_COMPARE_GREATER,
                                .number = 0};
        l->compares[spec->compares_count++] =
            (struct kv_compare){.keys = file,
                                .target = KV_COMPARE_MOD,
                                .result = KV_COMPARE_LESS,
                                .number = l->reclaims_from + 1};
    }
    must(spec->compares_count <= count_of(l->compares));
}

/* A record that was written again stays known, so that it is deleted. */
void fs_reclaim_fail(struct fs_locked *l)
{
    const int64_t mod_revision = l->mod_revision;
    const int64_t create_revision = l->create_revision;
    fs_locked_lose(l);
    l->mod_revision = mod_revision;
    l->create_revision = create_revision;
    l->dirty = true;
    fs_lock_schedule(l);
}

void fs_reclaim_confirm(struct fs_locked *l)
{
    must(fs_locked_is_reclaiming(l) && l->mod_revision != 0);
    fs_request_prepare(&l->request, FS_REQUEST_RANGE);
    l->request.call.timeout_ms = l->fs->options.timeout_ms;
    /* Unlike the records, the file is readable for whoever may lock it. */
    l->request.range.spec =
        (struct kv_range_spec){.keys.key = buf_bytes(&l->name),
                               .revision = l->reclaims_from,
                               .count_only = true};
    fs_request_send(&l->request);
}

bool fs_reclaim_may_retry(enum status st)
{
    return fs_is_outage(st) || st == ST_TOO_MANY;
}

void fs_reclaim_confirmed(struct fs_locked *l, enum status st)
{
    const bool counts = !l->voided && fs_locked_is_reclaiming(l);
    l->voided = false;
    if (counts && fs_reclaim_may_retry(st)) {
        fs_request_back_off(&l->request, FS_LOCK_RETRY_NS);
        return;
    }
    if (counts && st == ST_OK) {
        l->reclaims_from = 0;
    } else if (counts) {
        fs_reclaim_fail(l);
    }
    fs_lock_process(l);
}

void fs_reclaims_give_up(struct fs_locks *s)
{
    s->renewed_revision = 0;
    if (!s->may_be_reclaiming) {
        return;
    }
    list_each (at, &s->all) {
        struct fs_locked *l = container_of(at, struct fs_locked, link);
        if (fs_locked_is_reclaiming(l)) {
            fs_reclaim_fail(l);
        }
    }
}

bool fs_locks_are_reclaiming(struct fs_locks *s)
{
    if (!s->may_be_reclaiming) {
        return false;
    }
    list_each (at, &s->all) {
        if (fs_locked_is_reclaiming(container_of(at, struct fs_locked, link))) {
            return true;
        }
    }
    s->may_be_reclaiming = false;
    return false;
}
