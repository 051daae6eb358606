#include "cmd/share/rules/ledger_codec.h"

#include "cmd/share/rules/ignore.h"
#include "lib/base/must.h"
#include "lib/base/safe_path.h"

#define FORMAT 1
/* The key of one record begins with this, and goes on with further fields. A
 * release that lacks them drops that record, as it does those of a root that is
 * no longer shared. */
#define EXTENSION '+'

enum {
    HAS_LOADED = 1, /* it differs from the base */
    HAS_SHARED = 2, /* likewise */
    MAY_BE_MIRRORED = 4,
    KEEPS_COPY = 8,
    HAS_OWN_WRITES = 16,
    IS_UNCLEAR = 32,
    IS_SET_ID = 128 /* the shared file */
};
enum { HAS_DISPLACED = 1 };
enum { HAS_HAD_SERVICE = 1, NEEDS_RELOAD = 2, NEEDS_RESTART = 4 };
#define PUBLISHING_SHIFT 6 /* in the same byte */

void ledger_seal(struct buf *data)
{
    write_u64(data, hash_of(buf_bytes(data)));
}

bool ledger_unseal(struct bytes *data)
{
    if (data->size < sizeof(uint64_t)) {
        return false;
    }
    data->size -= sizeof(uint64_t);
    return get_u64(data->data + data->size) == hash_of(*data);
}

/* --- encoding --- */

static void write_versions(struct buf *to, const struct versions *v)
{
    write_u8(to, (uint8_t)v->count);
    for (size_t i = 0; i < v->count; i++) {
        write_u64(to, v->all[i]);
    }
}

static void write_failure(struct buf *to, const struct failure *f)
{
    write_u8(to, (uint8_t)f->outcome);
    write_u64(to, f->stamp);
    write_u64(to, f->version);
    write_u64(to, f->run);
}

static void write_pair(struct buf *to, const struct version_pair *pair)
{
    entry_write(to, &pair->plain);
    entry_write(to, &pair->on_disk);
}

static void write_path(struct buf *to, const struct share_path *p)
{
    const uint8_t flags = HAS_LOADED * !entry_equal(&p->loaded, &p->base) |
                          HAS_SHARED * !entry_equal(&p->shared, &p->base) |
                          MAY_BE_MIRRORED * p->may_be_mirrored |
                          KEEPS_COPY * p->keeps_copy |
                          HAS_OWN_WRITES * pair_differs(&p->own.known) |
                          IS_UNCLEAR * p->own.is_unclear |
                          IS_SET_ID * (p->shared_obstacle == OBSTACLE_SET_ID);
    write_sized(to, p->node.key);
    write_u8(to, flags);
    entry_write(to, &p->base);
    if ((flags & HAS_LOADED) != 0) {
        entry_write(to, &p->loaded);
    }
    if ((flags & HAS_SHARED) != 0) {
        entry_write(to, &p->shared);
    }
    write_u8(to, (uint8_t)p->package);
    if (p->package != PACKAGE_NONE) {
        entry_write(to, &p->packaged);
    }
    write_svarint(to, p->revision);
    write_varint(to, p->failed);
    write_versions(to, &p->earlier);
    write_versions(to, &p->seen);
    if ((flags & HAS_OWN_WRITES) != 0) {
        write_pair(to, &p->own.known);
        write_pair(to, &p->own.planned);
    }
}

static void write_extension(struct buf *to, const struct ledger *l)
{
    scoped_buf fields = {0};
    write_u8(&fields, EXTENSION);
    write_u8(&fields, HAS_DISPLACED * l->has_displaced);
    write_u8(&fields, (uint8_t)l->lost);
    ledger_each(p, l)
    {
        if (p->identity.followed != IDENTITY_NONE || p->cut_ns != 0 ||
            p->closure != 0) {
            write_sized(&fields, p->node.key);
            write_varint(&fields, p->identity.followed);
            write_svarint(&fields, p->cut_ns);
            write_varint(&fields, p->closure);
        }
    }
    write_path(to, &(struct share_path){.node.key = buf_bytes(&fields)});
}

void ledger_encode(const struct ledger *l, struct buf *to)
{
    must(to->size == 0);
    write_u8(to, FORMAT);
    write_u8(to, (uint8_t)l->roots_count);
    for (size_t i = 0; i < l->roots_count; i++) {
        write_sized(to, bytes_of(l->roots[i].local));
        write_sized(to, bytes_of(l->roots[i].source));
    }
    write_u32(to, l->joined);
    write_u64(to, l->serial);
    write_svarint(to, l->newest_ns);
    write_u64(to, l->cluster);
    write_u64(to, l->verdict_serial);
    write_svarint(to, l->revision);
    write_u64(to, l->accounts);
    /* A release that reads no extension must not publish displaced files. */
    write_u8(to, (uint8_t)(l->has_displaced ? LOST_OLD_FILES : l->lost));
    write_u8(to, HAS_HAD_SERVICE * l->has_had_service |
                     NEEDS_RELOAD * l->needs_reload |
                     NEEDS_RESTART * l->needs_restart |
                     (uint8_t)(l->publishing << PUBLISHING_SHIFT));
    write_failure(to, &l->own_failure);
    write_failure(to, &l->shared_failure);
    write_u64(to, l->known_bad);
    ledger_each(p, l)
    {
        const uint32_t kinds = p->base.kind | p->loaded.kind | p->shared.kind;
        if (kinds != ENTRY_NONE || p->package != PACKAGE_NONE ||
            p->seen.count > 0 || p->failed != 0 ||
            pair_differs(&p->own.known) || p->own.is_unclear) {
            write_path(to, p);
        }
    }
    write_extension(to, l);
    ledger_seal(to);
}

/* --- decoding --- */

static void read_versions(struct reader *r, struct versions *ret)
{
    for (uint8_t left = read_u8(r); left > 0; left--) {
        versions_add(ret, read_u64(r));
    }
}

static void read_failure(struct reader *r, struct failure *ret)
{
    ret->outcome = read_u8(r) % OUTCOMES;
    ret->stamp = read_u64(r);
    ret->version = read_u64(r);
    ret->run = read_u64(r);
}

static void read_pair(struct reader *r, struct version_pair *ret)
{
    entry_read(r, &ret->plain);
    entry_read(r, &ret->on_disk);
}

static void read_path(struct reader *r, struct share_path *p)
{
    const uint8_t flags = read_u8(r);
    entry_read(r, &p->base);
    p->loaded = p->shared = p->base;
    if ((flags & HAS_LOADED) != 0) {
        entry_read(r, &p->loaded);
    }
    if ((flags & HAS_SHARED) != 0) {
        entry_read(r, &p->shared);
    }
    p->package = read_u8(r) % (PACKAGE_EDITED + 1);
    if (p->package != PACKAGE_NONE) {
        entry_read(r, &p->packaged);
    }
    p->revision = read_svarint(r);
    p->failed = read_varint(r);
    read_versions(r, &p->earlier);
    read_versions(r, &p->seen);
    if ((flags & HAS_OWN_WRITES) != 0) {
        read_pair(r, &p->own.known);
        read_pair(r, &p->own.planned);
    }
    p->own.is_unclear = (flags & IS_UNCLEAR) != 0;
    p->may_be_mirrored = (flags & MAY_BE_MIRRORED) != 0;
    p->keeps_copy = (flags & KEEPS_COPY) != 0;
    p->shared_obstacle =
        (flags & IS_SET_ID) != 0 ? OBSTACLE_SET_ID : OBSTACLE_NONE;
}

/* Sets letters[i] to the present letter of the stored root i, or leaves it 0 if
 * that root is no longer shared. Returns the number of stored roots. A root is
 * known by its source, because a changed link gives it another local path. That
 * sets its bit in *moved. */
static size_t read_roots(struct reader *r, struct arena *arena,
                         struct ledger *l, char letters[SHARE_ROOTS_MAX],
                         uint32_t *moved)
{
    const bool adopts = l->roots_count == 0;
    const size_t count = read_u8(r) % (SHARE_ROOTS_MAX + 1);
    for (size_t i = 0; i < count; i++) {
        struct share_root root;
        root.local = arena_text(arena, read_sized(r));
        root.source = arena_text(arena, read_sized(r));
        if (adopts && root.local[0] == '/' && root.source[0] == '/') {
            l->roots[l->roots_count++] = root;
        }
        for (size_t k = 0; k < l->roots_count; k++) {
            if (strcmp(l->roots[k].source, root.source) == 0) {
                letters[i] = (char)('A' + k);
                *moved |= (uint32_t)(strcmp(l->roots[k].local, root.local) != 0)
                          << k;
            }
        }
    }
    return count;
}

static void read_fields(struct reader *r, struct ledger *l)
{
    l->serial = read_u64(r);
    l->newest_ns = read_svarint(r);
    l->cluster = read_u64(r);
    l->verdict_serial = read_u64(r);
    l->revision = read_svarint(r);
    l->accounts = read_u64(r);
    l->lost = read_u8(r) % LOST_LOCAL_ROOT;
    const uint8_t flags = read_u8(r);
    l->has_had_service = (flags & HAS_HAD_SERVICE) != 0;
    l->needs_reload = (flags & NEEDS_RELOAD) != 0;
    l->needs_restart = (flags & NEEDS_RESTART) != 0;
    l->publishing = (flags >> PUBLISHING_SHIFT) % (PUBLISHING_PARTLY + 1);
    read_failure(r, &l->own_failure);
    read_failure(r, &l->shared_failure);
    l->known_bad = read_u64(r);
}

/* Returns the record of a stored key, or `dropped` if it has no root. That goes
 * also for a scratch name that an earlier release has shared, which would
 * otherwise count as removed, and reload the service. */
static struct share_path *find_path(struct ledger *l, struct bytes stored,
                                    const char letters[SHARE_ROOTS_MAX],
                                    struct share_path *dropped)
{
    scoped_buf text = {0};
    buf_append(&text, stored);
    const size_t root = key_root(buf_text(&text));
    text.data[0] = root < SHARE_ROOTS_MAX ? (uint8_t)letters[root] : 0;
    const char *key = buf_text(&text);
    const bool is_shared =
        key_is_valid(l, key) && !ignore_is_scratch(safe_path_last(key));
    return is_shared ? ledger_get(l, key) : dropped;
}

static void read_extension(struct bytes fields,
                           const char letters[SHARE_ROOTS_MAX],
                           struct ledger *l)
{
    struct reader r = reader_of(fields);
    if (read_u8(&r) != EXTENSION) {
        return;
    }
    l->has_displaced = (read_u8(&r) & HAS_DISPLACED) != 0;
    l->lost = read_u8(&r) % LOST_LOCAL_ROOT;
    while (reader_ok(&r) && r.left.size > 0) {
        struct share_path dropped = {0};
        struct share_path *p = find_path(l, read_sized(&r), letters, &dropped);
        p->identity.followed = read_varint(&r);
        p->cut_ns = read_svarint(&r);
        p->closure = read_varint(&r);
    }
}

static void read_paths(struct reader *r, const char letters[SHARE_ROOTS_MAX],
                       struct ledger *l)
{
    while (reader_ok(r) && r->left.size > 0) {
        struct share_path dropped = {0};
        const struct bytes key = read_sized(r);
        read_extension(key, letters, l);
        read_path(r, find_path(l, key, letters, &dropped));
    }
}

bool ledger_decode(struct bytes data, struct arena *arena, struct ledger *l)
{
    struct ledger read = *l;
    char letters[SHARE_ROOTS_MAX] = {0};
    must(l->paths.count == 0);
    if (!ledger_unseal(&data)) {
        return false;
    }
    struct reader r = reader_of(data);
    if (read_u8(&r) != FORMAT) {
        return false;
    }
    uint32_t moved = 0;
    const size_t stored = read_roots(&r, arena, &read, letters, &moved);
    const uint32_t joined = read_u32(&r);
    bool has_same_roots = stored == read.roots_count;
    for (size_t i = 0; i < stored; i++) {
        has_same_roots &= letters[i] != 0;
        if (letters[i] != 0 && (joined >> i & 1) != 0) {
            read.joined |= UINT32_C(1) << (letters[i] - 'A');
        }
    }
    for (size_t i = 0; i < read.roots_count; i++) {
        if (((moved & read.joined) >> i & 1) != 0) { /* unless one is stored */
            ledger_root(&read, i)->identity.followed = IDENTITY_UNKNOWN;
        }
    }
    read_fields(&r, &read);
    read_paths(&r, letters, &read);
    if (!reader_done(&r)) {
        read.ignore = (struct buf){0};
        ledger_fini(&read);
        return false;
    }
    if (!has_same_roots) {
        read.revision = read.newest_ns = 0;
    }
    if (letters[0] != 'A') { /* the verdicts are those of another source */
        read.verdict_serial = 0;
    }
    *l = read;
    return true;
}
