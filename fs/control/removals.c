#include "fs/control/removals.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/core/access/owners.h"
#include "fs/core/path.h"
#include "fs/core/target.h"

#define BUCKETS      ((size_t)1 << 17)
#define CAPACITY_MIN ((size_t)64)

struct fs_removal {
    uint64_t hash;
    int64_t revision;
    uint64_t previous; /* the number of the next older one in its bucket */
    uint32_t mode, uid, gid; /* the IDs are as they were stored */
};

void fs_removals_clear(struct fs_removals *r)
{
    free(r->ring);
    free(r->buckets);
    *r = (struct fs_removals){0};
}

size_t fs_hash_component(struct bytes name, size_t at, uint64_t *hash)
{
    const uint8_t *slash = memchr(name.data + at, '/', name.size - at);
    const size_t end =
        slash == NULL ? name.size : (size_t)(slash - name.data) + 1;
    *hash = hash_bytes((struct bytes){name.data + at, end - at}, *hash);
    return end;
}

static struct fs_removal *append(struct fs_removals *r)
{
    const size_t at = ++r->count % FS_REMOVALS_MAX;
    if (r->buckets == NULL) {
        r->buckets = xcalloc(BUCKETS, sizeof *r->buckets);
    }
    if (r->count >= r->capacity && r->capacity < FS_REMOVALS_MAX) {
        r->capacity = r->capacity == 0 ? CAPACITY_MIN : 2 * r->capacity;
        r->ring = xrealloc(r->ring, r->capacity * sizeof *r->ring);
    }
    if (r->count > FS_REMOVALS_MAX) {
        r->forgotten = r->ring[at].revision;
    }
    return &r->ring[at];
}

void fs_removals_add(struct fs_removals *r, const struct fs *fs,
                     const struct kv_event *e)
{
    const struct bytes name = e->item.key;
    const bool is_deletion =
        e->type == KV_EVENT_DELETE && e->moved_to.size == 0;
    const bool is_replacement = e->moved_from.size > 0 && e->prev != NULL;
    if (!(is_deletion || is_replacement) ||
        bytes_starts_with(name, FS_RESERVED)) {
        return;
    }
    struct stat attr = {.st_mode = 0}; /* unknown permissions deny all */
    if (e->prev != NULL) {
        struct kv_item last = *e->prev;
        last.key = name;
        last.group = fs_key_is_marker(name);
        fs_attr_stored_of_item(fs, &last, &attr);
    }
    const mode_t public_bits = fs_key_is_marker(name) ? 0555 : 0444;
    if ((attr.st_mode & public_bits) == public_bits) {
        return;
    }
    uint64_t hash = 0;
    for (size_t at = 0; at < name.size;) {
        at = fs_hash_component(name, at, &hash);
    }
    struct fs_removal *m = append(r);
    *m = (struct fs_removal){.hash = hash,
                             .revision = e->item.mod_revision,
                             .previous = r->buckets[hash % BUCKETS],
                             .mode = attr.st_mode,
                             .uid = attr.st_uid,
                             .gid = attr.st_gid};
    r->buckets[hash % BUCKETS] = r->count;
}

static bool allowed(const struct fs_removal *m,
                    const struct fs_removals_query *q, int want)
{
    struct stat attr = {.st_mode = m->mode, .st_uid = m->uid, .st_gid = m->gid};
    (void)fs_owners_show(q->fs, &attr);
    return fs_reader_may(q->reader, &attr, want);
}

/* Returns NULL for 0, and for a removal that has been forgotten. */
static const struct fs_removal *numbered(const struct fs_removals *r,
                                         uint64_t number)
{
    return number != 0 && r->count - number < FS_REMOVALS_MAX
               ? &r->ring[number % FS_REMOVALS_MAX]
               : NULL;
}

bool fs_removals_deny(const struct fs_removals *r,
                      const struct fs_removals_query *q, struct bytes name,
                      int64_t after, int64_t last)
{
    uint64_t hash = 0;
    for (size_t at = 0; at < name.size && r->count > 0;) {
        at = fs_hash_component(name, at, &hash);
        const int want = at < name.size ? X_OK : q->want;
        for (const struct fs_removal *m =
                 numbered(r, r->buckets[hash % BUCKETS]);
             m != NULL && m->revision > after; m = numbered(r, m->previous)) {
            if (m->hash == hash && m->revision <= last &&
                !allowed(m, q, want)) {
                return true;
            }
        }
    }
    return false;
}
