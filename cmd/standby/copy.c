#include "cmd/standby/copy.h"

#include "cmd/common/progress.h"
#include "cmd/standby/batch.h"
#include "cmd/standby/hard_links.h"
#include "cmd/standby/standby_checks.h"
#include "lib/base/arena.h"
#include "lib/kv/attr_record.h"

/* The limits for the values that one request reads. */
#define RUN_KEYS  1000
#define RUN_BYTES ((uint64_t)1 << 20)

struct names {
    struct bytes *list;
    size_t count, capacity;
};

struct copy {
    struct listing source, destination;
    bool failed;

    /* Consecutive names whose values are still to be read. */
    struct buf first, last;
    size_t run_count;
    uint64_t run_bytes;

    struct arena arena;
    struct names deleted; /* only the destination has these */
    struct names closed;  /* directories that get their permissions last */
};

static void remember(struct copy *c, struct names *names, struct bytes name)
{
    names->list = arena_grow(&c->arena, names->list, names->count,
                             &names->capacity, sizeof *names->list);
    names->list[names->count++] = arena_copy(&c->arena, name);
}

static void put(const struct kv_item *item)
{
    if (!batch_has_room(1, item->value.size)) {
        batch_commit(false);
    }
    batch_put(item, NULL);
}

/* --- reading values, which a listing of keelfs omits --- */

static void end_run(struct copy *c)
{
    Etcdserverpb__RangeRequest q = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct kv_item item;
    if (c->run_count == 0 || c->failed) {
        return;
    }
    buf_append_byte(&c->last, 0);
    q.key = (ProtobufCBinaryData){c->first.size, c->first.data};
    q.range_end = (ProtobufCBinaryData){c->last.size, c->last.data};
    q.revision = c->source.revision;
    q.extended = true;
    Etcdserverpb__RangeResponse *r = site_read(SITE_SOURCE, SITE_RANGE, &q);
    c->failed = r == NULL;
    for (size_t i = 0; r != NULL && i < r->n_kvs; i++) {
        if (site_item_at(SITE_SOURCE, r, i, &item)) {
            put(&item);
        }
    }
    site_free(r);
    c->run_count = c->run_bytes = 0;
}

static void add_to_run(struct copy *c, struct bytes name, uint64_t size)
{
    if (c->run_count == RUN_KEYS || c->run_bytes + size > RUN_BYTES) {
        end_run(c);
    }
    if (c->run_count++ == 0) {
        (void)site_key(SITE_SOURCE, name, &c->first);
    }
    (void)site_key(SITE_SOURCE, name, &c->last);
    c->run_bytes += size;
}

/* --- comparing the two sites --- */

/* Whether the copy changes who may enter a private directory. The directory's
 * old files must then be gone before it gets its new permissions. */
static bool changes_access(const struct kv_item *item,
                           const struct kv_item *old)
{
    struct fs_record now, before;
    (void)fs_record_read(item->attrs, &now);
    (void)fs_record_read(old->attrs, &before);
    return batch_is_marker(item->key) && (before.given & FS_GIVEN_MODE) != 0 &&
           (before.mode & 0555) != 0555 &&
           (now.mode != before.mode || now.uid != before.uid ||
            now.gid != before.gid);
}

/* `old` is the destination's item of that name, or NULL. */
static void copy_item(struct copy *c, const struct kv_item *item,
                      const struct kv_item *old)
{
    standby_witness(item);
    hard_links_note(item, false);
    if (!sites.has_records) {
        put(item);
    } else if (hard_links_has_several(item) ||
               (old != NULL && !hard_links_has_several(old) &&
                batch_is_copy(item, old))) {
        end_run(c);
    } else if (old != NULL && changes_access(item, old)) {
        end_run(c);
        batch_close(item->key);
        remember(c, &c->closed, item->key);
    } else {
        add_to_run(c, item->key, item->value_size);
    }
}

static uint64_t count_keys(const struct copy *c)
{
    Etcdserverpb__RangeRequest q = ETCDSERVERPB__RANGE_REQUEST__INIT;
    if (!sites.has_records || !progress_is_seen()) {
        return (uint64_t)c->source.count;
    }
    site_range(SITE_SOURCE, &q.key, &q.range_end);
    q.revision = c->source.revision;
    q.count_only = true;
    Etcdserverpb__RangeResponse *r = site_read(SITE_SOURCE, SITE_RANGE, &q);
    const uint64_t count = r != NULL ? (uint64_t)r->count : 0;
    site_free(r);
    return count;
}

static void copy_items(struct copy *c)
{
    struct kv_item item, old;
    bool has_item = listing_next(&c->source, &item);
    bool has_old = standby_is_on() && listing_next(&c->destination, &old);
    const uint64_t all = count_keys(c);
    standby_start(c->source.revision);
    for (uint64_t done = 0;
         (has_item || has_old) && !c->failed && !c->source.failed;) {
        const int order = !has_old    ? -1
                          : !has_item ? 1
                                      : bytes_compare(item.key, old.key);
        if (order > 0) {
            remember(c, &c->deleted, old.key);
        } else {
            copy_item(c, &item, order == 0 ? &old : NULL);
            progress_moved(NULL, ++done, all);
            has_item = listing_next(&c->source, &item);
        }
        if (order >= 0) {
            has_old = listing_next(&c->destination, &old);
        }
    }
    c->failed |= c->source.failed || c->destination.failed;
    end_run(c);
    batch_commit(false);
}

static void finish(struct copy *c)
{
    /* The connection may have been replaced since the source was verified. */
    standby_verify_source();
    for (size_t i = 0; i < c->deleted.count; i++) {
        batch_delete(c->deleted.list[i]);
    }
    batch_commit(false);
    c->failed = !hard_links_copy_all(c->source.revision);
    for (size_t i = 0; i < c->closed.count; i++) {
        add_to_run(c, c->closed.list[i], 0);
        end_run(c);
    }
}

int64_t copy_all(void)
{
    struct copy c = {.source = {.site = SITE_SOURCE},
                     .destination = {.site = SITE_DESTINATION}};
    progress_begin("copying", "keys");
    hard_links_reset();
    copy_items(&c);
    if (!c.failed) {
        finish(&c);
    }
    if (!c.failed) {
        standby_set_must_compare(false);
        standby_reach(c.source.revision);
    }
    batch_commit(!c.failed);
    progress_end();
    listing_fini(&c.source);
    listing_fini(&c.destination);
    buf_fini(&c.first);
    buf_fini(&c.last);
    arena_fini(&c.arena);
    return c.failed ? 0 : c.source.revision;
}
