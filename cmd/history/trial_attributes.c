#include "cmd/history/trial_attributes.h"

#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/rpc.h"
#include "lib/kv/trial.h"
#include "lib/kv/xattr_codec.h"

/* The last event that was examined of a directory with a trial. */
struct last_event {
    struct omap_node node;
    Mvccpb__KeyValue kv;
    Etcdserverpb__Extra extra;
    struct buf key, attrs;
};

static struct omap last_events;

static bool is_trial(const struct fs_xattr *x)
{
    return bytes_starts_with(x->name, bytes_of(KV_TRIAL_ATTRIBUTE));
}

static bool is_other(const struct fs_xattr *x)
{
    return !is_trial(x);
}

static bool is_kept(const struct fs_xattr *x)
{
    return is_trial(x) && !bytes_equal(x->name, bytes_of(KV_TRIAL_EARLIER));
}

static bool is_restored(const struct fs_xattr *x)
{
    return !is_kept(x);
}

static void select_xattrs(struct bytes set,
                          bool (*is_wanted)(const struct fs_xattr *),
                          struct buf *to)
{
    struct reader r = reader_of(set);
    struct fs_xattr x;
    while (fs_xattrs_next(&r, &x)) {
        if (is_wanted(&x)) {
            fs_xattrs_add(&x, to);
        }
    }
}

bool xattrs_have_trial(struct bytes set)
{
    scoped_buf trial = {0};
    select_xattrs(set, is_trial, &trial);
    return trial.size > 0;
}

bool xattrs_equal_without_trial(struct bytes a, struct bytes b)
{
    scoped_buf x = {0}, y = {0};
    select_xattrs(a, is_other, &x);
    select_xattrs(b, is_other, &y);
    return bytes_equal(buf_bytes(&x), buf_bytes(&y));
}

void xattrs_without_trial(struct bytes set, struct buf *to)
{
    select_xattrs(set, is_other, to);
}

void xattrs_keep_trial(struct bytes old, struct bytes now, struct buf *to)
{
    select_xattrs(old, is_restored, to);
    select_xattrs(now, is_kept, to);
}

/* The ctime is what remains once the last attribute is removed. */
bool record_is_only_for_trial(const struct fs_record *r)
{
    return r->given == 0 && (r->xattrs.size > 0 || r->changed_ns != 0) &&
           xattrs_equal_without_trial(r->xattrs, BYTES_NONE);
}

static bool is_marker(struct bytes key)
{
    return key.size > 0 && key.data[key.size - 1] == '/';
}

static struct fs_record record_of(struct key_version v)
{
    struct fs_record r = {0};
    if (v.kv != NULL && v.extra != NULL) {
        (void)fs_record_read(bytes_in(v.extra->attrs), &r);
    }
    return r;
}

bool versions_differ_only_in_trial(struct bytes key, struct key_version a,
                                   struct key_version b)
{
    const struct fs_record x = record_of(a), y = record_of(b);
    if (!is_marker(key)) {
        return false;
    }
    if (a.kv == NULL || b.kv == NULL) {
        return record_is_only_for_trial(a.kv != NULL ? &x : &y);
    }
    const bool has_trial =
        xattrs_have_trial(x.xattrs) || xattrs_have_trial(y.xattrs);
    const bool has_same_value = a.extra != NULL && b.extra != NULL &&
                                a.extra->value_size == b.extra->value_size &&
                                a.extra->value_sum == b.extra->value_sum;
    const bool has_same_access = x.given == y.given && x.mode == y.mode &&
                                 x.uid == y.uid && x.gid == y.gid;
    const bool has_same_times =
        x.mtime_ns == y.mtime_ns && x.atime_ns == y.atime_ns;
    return has_trial && has_same_value && has_same_access && has_same_times &&
           a.kv->lease == b.kv->lease &&
           xattrs_equal_without_trial(x.xattrs, y.xattrs);
}

bool key_version_read(struct bytes key, int64_t revision,
                      struct key_version *ret)
{
    Etcdserverpb__RangeRequest request = {0};
    const char *why;
    request.key = data_of(key);
    request.revision = revision;
    request.keys_only = request.extended = true;
    const Etcdserverpb__RangeResponse *r = rpc_try_range(request, &why);
    *ret = (struct key_version){0};
    if (r != NULL && r->n_kvs > 0) {
        *ret = (struct key_version){r->kvs[0],
                                    r->n_extras > 0 ? r->extras[0] : NULL};
    }
    return r != NULL;
}

static void remember(struct last_event *last, const struct change *c)
{
    const Mvccpb__KeyValue *kv = c->event->kv;
    if (last == NULL) {
        last = xcalloc(1, sizeof *last);
        buf_append(&last->key, bytes_in(kv->key));
        last->node.key = buf_bytes(&last->key);
        (void)omap_insert(&last_events, &last->node);
    }
    buf_clear(&last->attrs);
    buf_append(&last->attrs, bytes_in(c->extra->attrs));
    last->kv = (Mvccpb__KeyValue){.create_revision = kv->create_revision,
                                  .version = kv->version,
                                  .lease = kv->lease};
    last->extra =
        (Etcdserverpb__Extra){.attrs = data_of(buf_bytes(&last->attrs)),
                              .value_size = c->extra->value_size,
                              .value_sum = c->extra->value_sum};
}

void trials_each_seen(void (*visit)(struct bytes key, struct bytes xattrs,
                                    void *arg),
                      void *arg)
{
    for (struct omap_node *n = omap_first(&last_events); n != NULL;
         n = omap_next(n)) {
        const struct last_event *last = (struct last_event *)n;
        visit(n->key,
              record_of((struct key_version){&last->kv, &last->extra}).xattrs,
              arg);
    }
}

/* Returns false if the version that the event replaced cannot be read. */
static bool find_replaced(const struct last_event *last,
                          const Mvccpb__KeyValue *kv, struct key_version *ret)
{
    const bool follows_last = last != NULL &&
                              last->kv.create_revision == kv->create_revision &&
                              last->kv.version + 1 == kv->version;
    *ret = follows_last ? (struct key_version){&last->kv, &last->extra}
                        : (struct key_version){0};
    return follows_last || kv->version == 1 ||
           key_version_read(bytes_in(kv->key), kv->mod_revision - 1, ret);
}

bool change_is_trial(const struct change *c)
{
    const struct key_version now = {c->event->kv, c->extra};
    const struct bytes key = bytes_in(now.kv->key);
    if (!is_marker(key) || c->extra == NULL ||
        c->event->type != MVCCPB__EVENT__EVENT_TYPE__PUT) {
        return false;
    }
    struct last_event *last = (struct last_event *)omap_find(&last_events, key);
    const bool has_trial = xattrs_have_trial(record_of(now).xattrs);
    if (!has_trial && last == NULL) {
        return false;
    }
    const bool is_moved = c->extra->moved_from.len > 0 || c->extra->along != 0;
    const bool may_be_trial =
        !is_moved && (now.kv->version == 1 ? has_trial : c->extra->attrs_only);
    struct key_version old;
    /* Right after a compaction, only the author can show what was changed. */
    const bool result =
        may_be_trial && (find_replaced(last, now.kv, &old)
                             ? versions_differ_only_in_trial(key, old, now)
                             : !author_has_bursts(c->author));
    remember(last, c);
    return result;
}
