/* mtime and ctime; see fs/core/times.h. */

#include "fs/core/times.h"

#include "lib/kv/links.h"
#include "lib/kv/skew.h"

#define TIMES ((uint32_t)(FS_GIVEN_TIMES | FS_GIVEN_WRITTEN))

static int64_t later(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

static int64_t after(int64_t ns)
{
    return ns < INT64_MAX ? ns + 1 : ns;
}

/* --- generating timestamps --- */

bool fs_clock_doubts(const struct fs *fs, int64_t time_ns)
{
    return kv_time_is_ahead(time_ns, fs_wall_ns(fs), KV_FILE_SKEW_NS);
}

void fs_clock_saw(struct fs *fs, int64_t time_ns)
{
    if (time_ns > fs->newest_ns && !fs_clock_doubts(fs, time_ns)) {
        fs->newest_ns = time_ns;
    }
}

void fs_clock_saw_item(struct fs *fs, const struct kv_item *item)
{
    struct fs_record r;
    fs_clock_saw(fs, item->mtime_ns);
    if (fs_record_read(item->attrs, &r)) {
        fs_clock_saw(fs, r.changed_ns);
    }
}

int64_t fs_clock_next(struct fs *fs, int64_t after_ns)
{
    const int64_t now_ns = fs_wall_ns(fs);
    fs->newest_ns = kv_time_after(fs->newest_ns, now_ns, KV_FILE_SKEW_NS);
    return later(fs->newest_ns,
                 kv_time_after(after_ns, now_ns, KV_FILE_SKEW_NS));
}

/* --- reading times and events from an attribute record --- */

static int64_t or_else(int64_t ns, int64_t else_ns)
{
    return ns != 0 ? ns : else_ns;
}

int64_t fs_mtime_of(const struct fs_node *n)
{
    return (n->record.given & FS_GIVEN_TIMES) != 0
               ? n->record.mtime_ns
               : or_else(n->written_ns, n->mtime_ns);
}

int64_t fs_ctime_of(const struct fs_node *n)
{
    return or_else(n->record.changed_ns, n->mtime_ns);
}

uint32_t fs_raises_of_write(const struct kv_item *item)
{
    const uint32_t raises = fs_raises_of(item);
    if (kv_item_link(item).cause == KV_LINK_ADDED && item->version == 1) {
        return FS_RAISES_NOTHING;
    }
    if (item->version == 1 &&
        (item->value_size == 0 || raises == FS_RAISES_NOTHING)) {
        return raises;
    }
    /* Return 0 (unknown) for a change that raises no events, because it does
     * not show whether a writer still has the file open. */
    return raises == FS_RAISES_NOTHING ? 0 : raises | FS_RAISES_MODIFY;
}

/* --- setting the times in a new attribute record --- */

void fs_times_keep(const struct fs *fs, const struct fs_node *n,
                   struct fs_record *r)
{
    r->changed_ns = fs_ctime_of(n);
    r->raises = n->record.raises;
    /* On stock etcd, changing attributes does not increase the version. */
    r->version = fs->plain || n->directory ? 0
                 : n->state == FS_NODE_NEW ? 1
                 : n->version == 0         ? 0
                                           : after(n->version);
    if (n->directory) {
        return; /* a directory's mtime is not taken from its marker */
    }
    const bool has = (n->record.given & FS_GIVEN_TIMES) != 0;
    r->given = (r->given & ~TIMES) | (has ? n->record.given & TIMES : TIMES);
    r->mtime_ns = fs_mtime_of(n);
    r->atime_ns = has ? n->record.atime_ns : r->mtime_ns;
    r->sum = n->sum;
}

void fs_times_change(struct fs *fs, const struct fs_node *n,
                     struct fs_record *r)
{
    fs_times_keep(fs, n, r);
    r->changed_ns = fs_clock_next(fs, r->changed_ns);
}

void fs_times_merge(const struct fs_node *n, const struct fs_record *pending,
                    struct fs_record *r)
{
    const int64_t mtime_ns = fs_mtime_of(n);
    const int64_t ctime_ns = fs_ctime_of(n);
    r->changed_ns = ctime_ns;
    fs_record_give(r, pending);
    if (fs_node_exists(n)) {
        /* Show the ctime that kv_edit_attrs() will commit. */
        if (pending->changed_ns != 0 && pending->changed_ns < ctime_ns) {
            r->changed_ns =
                kv_time_after(ctime_ns, pending->changed_ns, KV_FILE_SKEW_NS);
        }
        fs_times_follow(r, pending, mtime_ns, ctime_ns);
    }
}
