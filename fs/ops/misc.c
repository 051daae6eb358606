/* STATFS, ACCESS, READLINK, and what this filesystem does not have. */

#include <errno.h>
#include <sys/stat.h>

#include "fs/core/attr.h"
#include "fs/core/path.h"
#include "fs/core/quorum.h"
#include "fs/core/target.h"
#include "fs/ops/handlers.h"
#include "fs/ops/lookup_directory.h"
#include "fs/ops/quota.h"

#define BLOCK_SIZE 4096
/* Nothing limits how many there are. */
#define FILES_FREE (UINT64_C(1) << 32)

/* `quota` is that of the inode's prefix, and has the limit 0 if there is none.
 */
static void reply_statfs(fuse_req_t req, const struct kv_quota *quota)
{
    const struct kv_status status = fs_status(fuse_req_userdata(req));
    const struct kv_quota store = {.limit_bytes = status.quota_bytes != 0
                                                      ? status.quota_bytes
                                                      : status.size_bytes,
                                   .used_bytes = status.used_bytes};
    const struct kv_quota *shown = quota->limit_bytes != 0 ? quota : &store;
    const uint64_t left = kv_quota_left(shown),
                   store_left = kv_quota_left(&store);
    const struct statvfs reply = {
        .f_bsize = BLOCK_SIZE,
        .f_frsize = BLOCK_SIZE,
        /* df omits a filesystem without blocks. */
        .f_blocks = shown == quota && quota->limit_bytes < BLOCK_SIZE
                        ? 1
                        : shown->limit_bytes / BLOCK_SIZE,
        .f_bfree = left / BLOCK_SIZE,
        .f_bavail = (left < store_left ? left : store_left) / BLOCK_SIZE,
        .f_files = status.keys_count + FILES_FREE,
        .f_ffree = FILES_FREE,
        .f_favail = FILES_FREE,
        .f_namemax = FS_NAME_MAX,
    };
    (void)fs_send_statfs(req, &reply); /* or aborted */
}

static void got_quota(struct fs_call *c)
{
    const struct kv_quota none = {.limit_bytes = 0};
    reply_statfs(c->req,
                 fs_call_status(c) == ST_OK ? &c->range.result.quota : &none);
    fs_call_replied(c);
}

static bool reply_without_quota(struct fs_call *c)
{
    reply_statfs(c->req, &(struct kv_quota){.limit_bytes = 0});
    fs_call_replied(c);
    return true;
}

void fs_statfs(fuse_req_t req, fuse_ino_t id)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct kv_status status = fs_status(fs);
    const struct fs_node *n = fs_node_of(fs, id);
    n = n != NULL && fs_node_key(n).size > 0 ? n : fs->root;
    if (status.quotas == KV_QUOTAS_NONE || status.unreachable_since_ns != 0) {
        reply_statfs(req, &(struct kv_quota){.limit_bytes = 0});
        return;
    }
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c != NULL) {
        fs_quota_request(c, n);
        fs_call_hurry(c, reply_without_quota);
        fs_call_ask(c, got_quota);
    }
}

static void access_answered(struct fs_call *c)
{
    fs_reply_errno(c, fs_may(c->fs, c->node, &c->who, c->flags) ? 0 : EACCES);
}

void fs_access(fuse_req_t req, fuse_ino_t id, int mask)
{
    struct fs *fs = fuse_req_userdata(req);
    struct fs_node *n = fs_node_of(fs, id);
    const struct fs_asker who = fs_asker_of(req);
    fs_looked_up(fs, who.thread, NULL, false);
    if (n != NULL && fs_node_forces_lookup(fs, n)) {
        n->told_stale = true;
        (void)fs_send_err(req, ESTALE); /* or aborted */
        return;
    }
    if (n == NULL || !fs_node_exists(n) || n->directory ||
        fs->options.consistency == FS_SERIALIZABLE) {
        const int error = n == NULL                        ? ESTALE
                          : !fs_may(fs, n, &who, mask & 7) ? EACCES
                                                           : 0;
        (void)fs_send_err(req, error); /* or aborted */
        return;
    }
    struct fs_call *c = fs_call_begin_on(req, FS_CALL_READS, id);
    if (c != NULL) {
        /* What the table says once this is answered is what holds. */
        c->flags = mask & 7;
        fs_call_stat(c);
        fs_call_ask_or_fail(c, access_answered);
    }
}

static void ask_target(struct fs_call *c);

static void got_target(struct fs_call *c)
{
    const struct fs_node *n = c->node;
    const struct kv_range_result *r = &c->range.result;
    const bool gone = fs_node_is_gone(n);
    if (c->range.spec.revision == 0 &&
        (gone || !bytes_equal(fs_node_key(n), c->range.spec.keys.key))) {
        ask_target(c); /* it has gone, or was renamed, meanwhile */
    } else if (r->items_count == 0) {
        fs_reply_errno(c, ESTALE);
    } else {
        fs_reply_bytes(c, r->items[0].value);
    }
}

/* Of one that has gone: what it was at its end. */
static void ask_target(struct fs_call *c)
{
    const struct fs_node *n = c->node;
    const bool gone = fs_node_is_gone(n);
    /* A cached name may lead here still: make the kernel look it up again. */
    if (fs_node_is_lost(n) && fs_names_cache_s(c->fs) > 0) {
        fs_reply_errno(c, ESTALE);
        return;
    }
    struct kv_range_spec *range = fs_call_read(c, n);
    range->revision = gone ? fs_node_value_revision(n) : 0;
    range->serializable = gone || c->fs->options.consistency == FS_SERIALIZABLE;
    fs_call_ask_or_fail(c, got_target);
}

void fs_readlink(fuse_req_t req, fuse_ino_t id)
{
    struct fs *fs = fuse_req_userdata(req);
    struct fs_node *n = fs_node_of(fs, id);
    if (n == NULL || !S_ISLNK(n->special)) {
        (void)fs_send_err(req, n == NULL ? ESTALE : EINVAL); /* or aborted */
        return;
    }
    if (fs_lookup_reads_detour(req, n)) {
        return;
    }
    struct fs_call *c = fs_call_begin_on(req, FS_CALL_READS, id);
    if (c != NULL) {
        ask_target(c);
    }
}
