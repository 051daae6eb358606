/* `keelfs revert` restores keys to their state at a revision, in one
 * transaction.
 *
 * A key is restored with its attribute record (fs/core/attr_record.h), and with
 * the markers of any parent directories that were deleted. Stock etcd has no
 * attribute records. api/ui/restore.js follows the same rules. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/commands/keys.h"
#include "cmd/ctl/session.h"
#include "fs/core/attr_record.h"
#include "fs/core/path.h"

#define REVERTS_MAX 64 /* keys in one transaction */

const struct ctl_flag ctl_revert_flags[] = {
    {"to", 0, CTL_INT, "0",
     "Restore the keys to the values that they had at this revision"},
    {"prefix", 0, CTL_BOOL, "false", "Revert all keys that start with KEY"},
    {0},
};

/* A key at one revision. */
struct version {
    const Mvccpb__KeyValue *kv; /* NULL if the key does not exist */
    struct fs_record record;
};

/* A parent directory of a restored key. */
struct directory {
    struct bytes key;
    struct version old, after; /* at plan.to; after the transaction */
    bool unreadable;
};

struct revert {
    int64_t to, now; /* the target revision and the current one */
    struct bytes key;
    bool prefix;
    /* Whether responses had attribute records. */
    bool has_records, lacks_records;
    size_t changes_count, created_count;
    struct directory *directories;
    size_t directories_count;
    Etcdserverpb__TxnRequest request;
};

/* Like the responses, the plan is never freed. */
static struct revert plan;

static struct bytes bytes_in(ProtobufCBinaryData data)
{
    return (struct bytes){data.data, data.len};
}

static ProtobufCBinaryData data_of(struct bytes b)
{
    return (ProtobufCBinaryData){b.size, (uint8_t *)b.data};
}

/* --- reading --- */

/* On failure, returns NULL and sets *ret_why. */
static const Etcdserverpb__RangeResponse *try_range(ProtobufCBinaryData key,
                                                    ProtobufCBinaryData end,
                                                    int64_t revision,
                                                    const char **ret_why)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = key;
    request.range_end = end;
    request.revision = revision;
    request.extended = true;
    return session_try("/etcdserverpb.KV/Range", &request.base,
                       &etcdserverpb__range_response__descriptor, ret_why);
}

static const Etcdserverpb__RangeResponse *range_at(int64_t revision)
{
    const char *why;
    const ProtobufCBinaryData key = data_of(plan.key), none = {0, NULL};
    const Etcdserverpb__RangeResponse *r =
        try_range(plan.prefix && key.len == 0 ? keys_open_end() : key,
                  plan.prefix ? keys_prefix_end(key) : none, revision, &why);
    if (r == NULL) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    return r;
}

static struct version version_of(const Etcdserverpb__RangeResponse *r, size_t i)
{
    struct version v = {.kv = i < r->n_kvs ? r->kvs[i] : NULL};
    if (v.kv == NULL) {
        return v;
    }
    const bool has_record = r->n_extras == r->n_kvs;
    plan.has_records |= has_record;
    plan.lacks_records |= !has_record;
    if (plan.has_records && plan.lacks_records) {
        ctl_fail(CTL_ERROR,
                 "cannot revert, because some of the servers in --endpoints "
                 "are too old to report file permissions: upgrade those "
                 "servers, or remove them from --endpoints");
    }
    if (has_record) { /* a damaged record reads as empty, as on a mount */
        (void)fs_record_read(bytes_in(r->extras[i]->attrs), &v.record);
    }
    return v;
}

/* --- the transaction --- */

static void compare(struct bytes key, const struct version *now)
{
    Etcdserverpb__TxnRequest *t = &plan.request;
    for (size_t i = 0; i < t->n_compare; i++) {
        if (bytes_equal(bytes_in(t->compare[i]->key), key)) {
            return;
        }
    }
    Etcdserverpb__Compare *c = xcalloc(1, sizeof *c);
    etcdserverpb__compare__init(c);
    c->key = data_of(key);
    c->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    c->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    c->mod_revision = now->kv != NULL ? now->kv->mod_revision : 0;
    t->compare = xrealloc(t->compare, (t->n_compare + 1) * sizeof(void *));
    t->compare[t->n_compare++] = c;
}

static Etcdserverpb__RequestOp *add_op(struct bytes key,
                                       const struct version *now)
{
    Etcdserverpb__TxnRequest *t = &plan.request;
    Etcdserverpb__RequestOp *op = xcalloc(1, sizeof *op);
    etcdserverpb__request_op__init(op);
    compare(key, now);
    t->success = xrealloc(t->success, (t->n_success + 1) * sizeof(void *));
    t->success[t->n_success++] = op;
    return op;
}

/* Adapts the old attribute record to the key's current state. It uses the
 * current inode number, or a new one, because the old number may now belong to
 * a renamed file. */
static struct buf record_for(const struct version *old,
                             const struct version *now)
{
    struct buf bytes = {.size = 0};
    struct fs_record r = old->record;
    r.number = now->record.number;
    if ((r.given & FS_GIVEN_WRITTEN) != 0) { /* a revert counts as a write */
        r.given &= ~(uint32_t)(FS_GIVEN_TIMES | FS_GIVEN_WRITTEN);
    }
    r.raises = 0;
    r.version = 0;
    r.changed_ns = now->record.version == 0 ? now->record.changed_ns : 0;
    fs_record_write(&r, &bytes);
    return bytes;
}

static bool same_value(const struct version *a, const struct version *b)
{
    return a->kv != NULL && b->kv != NULL &&
           bytes_equal(bytes_in(a->kv->value), bytes_in(b->kv->value));
}

static bool is_same(const struct version *old, const struct version *now)
{
    struct buf a = record_for(old, now), b = record_for(now, now);
    const bool same =
        same_value(old, now) && bytes_equal(buf_bytes(&a), buf_bytes(&b));
    buf_fini(&a);
    buf_fini(&b);
    return same;
}

static Etcdserverpb__PutRequest *add_put(const struct version *old,
                                         const struct version *now)
{
    Etcdserverpb__RequestOp *op = add_op(bytes_in(old->kv->key), now);
    Etcdserverpb__PutRequest *put = xcalloc(1, sizeof *put);
    const struct buf record = record_for(old, now);
    etcdserverpb__put_request__init(put);
    put->key = old->kv->key;
    put->ignore_lease = now->kv != NULL;
    put->set_attrs = plan.has_records;
    put->attrs = data_of(buf_bytes(&record));
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op->request_put = put;
    return put;
}

static void add_delete(const struct version *now)
{
    Etcdserverpb__RequestOp *op = add_op(bytes_in(now->kv->key), now);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    op->request_delete_range = xcalloc(1, sizeof *op->request_delete_range);
    etcdserverpb__delete_range_request__init(op->request_delete_range);
    op->request_delete_range->key = now->kv->key;
}

/* --- directories --- */

/* Without a stored mode, the mount's default applies. That is unknown here, so
 * the most permissive mode is assumed. */
static uint32_t mode_of(const struct version *v)
{
    return (v->record.given & FS_GIVEN_MODE) != 0 ? v->record.mode : 0777;
}

static bool is_private(const struct version *directory)
{
    return (mode_of(directory) & 0011) != 0011;
}

/* Returns true if a directory that was private at the target revision would
 * admit users that it excluded then. */
static bool has_opened(const struct directory *d)
{
    const struct fs_record *old = &d->old.record, *after = &d->after.record;
    const uint32_t mode = mode_of(&d->after);
    return is_private(&d->old) &&
           ((mode & ~mode_of(&d->old) & 0011) != 0 ||
            (after->uid != old->uid && after->uid != 0) ||
            (after->gid != old->gid && (mode >> 3 & 1) != (mode & 1)));
}

static void read_directory(struct directory *d)
{
    const char *why;
    const ProtobufCBinaryData key = data_of(d->key), none = {0, NULL};
    const Etcdserverpb__RangeResponse *old =
        try_range(key, none, plan.to, &why);
    if (old == NULL && strstr(why, "permission denied") != NULL) {
        d->unreadable = true;
        return;
    }
    const Etcdserverpb__RangeResponse *r =
        old != NULL ? try_range(key, none, plan.now, &why) : NULL;
    if (r == NULL) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    const struct version now = version_of(r, 0);
    const bool is_reverted = plan.prefix && bytes_starts_with(d->key, plan.key);
    d->old = version_of(old, 0);
    d->after = is_reverted ? d->old : now;
    if (!is_reverted && now.kv == NULL && d->old.record.given != 0) {
        (void)add_put(&d->old, &now);
        d->after = d->old;
    }
    if (is_private(&d->old) || is_private(&d->after)) {
        compare(d->key, &now);
    }
}

/* Looks up or reads the directory. The pointer is valid until the next call. */
static const struct directory *directory_of(struct bytes key)
{
    for (size_t i = 0; i < plan.directories_count; i++) {
        if (bytes_equal(plan.directories[i].key, key)) {
            return &plan.directories[i];
        }
    }
    plan.directories = xrealloc(plan.directories, (plan.directories_count + 1) *
                                                      sizeof *plan.directories);
    struct directory *d = &plan.directories[plan.directories_count++];
    struct buf copy = {.size = 0};
    buf_append(&copy, key);
    *d = (struct directory){.key = buf_bytes(&copy)};
    read_directory(d);
    return d;
}

/* Restores the key's parent directories. Ends the process if the key would
 * become accessible to users that a directory excluded at the target
 * revision. */
static void add_directories(const struct version *old)
{
    struct buf path = {.size = 0};
    struct bytes opened = BYTES_NONE;
    const struct bytes key = bytes_in(old->kv->key);
    const bool is_marker = key.size > 0 && key.data[key.size - 1] == '/';
    bool is_covered = (mode_of(old) & (is_marker ? 0055 : 0044)) == 0;
    buf_append(&path, key);
    if (is_marker) {
        path.size--;
    } else {
        buf_append_byte(&path, '/'); /* the key may be a directory's %value */
    }
    for (size_t i = 0; i < path.size; i++) {
        if (path.data[i] == '/') {
            const struct directory *d =
                directory_of((struct bytes){path.data, i + 1});
            opened = has_opened(d) ? d->key : opened;
            is_covered |= !has_opened(d) && (mode_of(&d->after) & 0011) == 0;
        }
    }
    buf_fini(&path);
    if (opened.size > 0 && !is_covered) {
        ctl_fail(CTL_ERROR,
                 "cannot revert %.*s to revision %" PRId64
                 ": more users can access the directory %.*s now than at that "
                 "revision, so the old contents could be exposed to them. "
                 "Restore the directory's mode and owner first, or revert the "
                 "whole directory with --prefix",
                 (int)key.size, (const char *)key.data, plan.to,
                 (int)opened.size, (const char *)opened.data);
    }
}

/* --- the command --- */

static void add_change(const struct version *old, const struct version *now)
{
    const struct bytes key = bytes_in((old->kv != NULL ? old : now)->kv->key);
    if (bytes_starts_with(key, FS_RESERVED) || is_same(old, now)) {
        return; /* reserved keys are the locks of running mounts */
    }
    if (++plan.changes_count > REVERTS_MAX) {
        ctl_fail(
            CTL_BAD_ARGS,
            "the revert would change more than %d keys, which is the limit for "
            "one revert: use a longer prefix to select fewer keys",
            REVERTS_MAX);
    }
    if (old->kv == NULL) {
        add_delete(now);
        return;
    }
    Etcdserverpb__PutRequest *put = add_put(old, now);
    put->ignore_value = same_value(old, now) &&
                        old->record.kind == now->record.kind &&
                        old->record.kind_sum == now->record.kind_sum;
    if (!put->ignore_value) {
        put->value = old->kv->value;
    }
    plan.created_count += now->kv == NULL;
    if (plan.has_records) {
        add_directories(old);
    }
}

/* Warns about attributes that could not be restored or checked. */
static void warn(void)
{
    (void)fflush(stdout);
    if (plan.lacks_records && plan.created_count > 0) {
        (void)fprintf(stderr,
                      "Warning: this server does not store file permissions or "
                      "owners, so the deleted files that were restored have "
                      "the mount's default permissions and owner\n");
    }
    for (size_t i = 0; i < plan.directories_count; i++) {
        const struct directory *d = &plan.directories[i];
        if (d->unreadable && d->key.size <= plan.key.size) {
            (void)fprintf(
                stderr,
                "Warning: the key %.*s may be a parent directory of the "
                "reverted files, but you have no permission to read it, so its "
                "mode and owner were not checked or restored\n",
                (int)d->key.size, (const char *)d->key.data);
        }
    }
}

static const Etcdserverpb__TxnResponse *commit(void)
{
    const char *why;
    const Etcdserverpb__TxnResponse *r =
        session_try("/etcdserverpb.KV/Txn", &plan.request.base,
                    &etcdserverpb__txn_response__descriptor, &why);
    if (r != NULL) {
        return r;
    }
    if (strstr(why, "request is too large") != NULL ||
        strstr(why, "message larger than max") != NULL) {
        ctl_fail(
            CTL_ERROR,
            "%s\nNothing was changed: the revert needs a single request of %zu "
            "bytes, which exceeds the server's --max-request-bytes (1.5 MiB by "
            "default). Revert fewer keys, or log in to a member and copy the "
            "old files back in its mount:\n  cp -a MOUNT/.keelfs/at/%" PRId64
            "/PATH MOUNT/DIRECTORY/",
            why, protobuf_c_message_get_packed_size(&plan.request.base),
            plan.to);
    }
    ctl_fail(CTL_ERROR, "%s", why);
}

int ctl_revert(const struct args *a)
{
    plan.to = args_int(a, "to");
    if (a->words_count != 1 || plan.to <= 0) {
        ctl_fail(CTL_BAD_ARGS, "revert needs one key and the revision to "
                               "restore: keelfs revert KEY --to REV");
    }
    plan.key = bytes_in(keys_bytes(a->words[0]));
    plan.prefix = args_bool(a, "prefix");
    etcdserverpb__txn_request__init(&plan.request);
    session_begin(a);
    const Etcdserverpb__RangeResponse *olds = range_at(plan.to);
    const Etcdserverpb__RangeResponse *nows = range_at(0);
    plan.now = session_revision(nows->header);
    for (size_t i = 0, j = 0; i < olds->n_kvs || j < nows->n_kvs;) {
        const struct version none = {.kv = NULL};
        const struct version old = version_of(olds, i);
        const struct version now = version_of(nows, j);
        const int order =
            old.kv == NULL ? 1
            : now.kv == NULL
                ? -1
                : bytes_compare(bytes_in(old.kv->key), bytes_in(now.kv->key));
        add_change(order <= 0 ? &old : &none, order >= 0 ? &now : &none);
        i += order <= 0;
        j += order >= 0;
    }
    if (plan.changes_count == 0) {
        (void)printf("nothing differs from revision %" PRId64 "\n", plan.to);
        return 0;
    }
    const Etcdserverpb__TxnResponse *r = commit();
    if (!r->succeeded) {
        ctl_fail(
            CTL_ERROR,
            "another client changed the keys during the revert, so nothing was "
            "reverted: check the keys' new values, then retry");
    }
    (void)printf("reverted %zu keys to revision %" PRId64
                 "; the new revision is %" PRId64 "\n",
                 plan.request.n_success, plan.to, session_revision(r->header));
    warn();
    return 0;
}
