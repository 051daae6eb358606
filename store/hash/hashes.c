/* The hasher: its view, its kinds, and the hash of the live state. */

#include "store/hash/hashes.h"

#include <stdlib.h>

#include "lib/base/hash/crc32c.h"
#include "lib/base/must.h"
#include "store/backend/authors.h"
#include "store/backend/record.h"
#include "store/hash/hash_internal.h"
#include "store/large/chunks.h"

/* Once the view is open. */
static enum status choose_revision(struct store_hasher *h, struct fault *reterr)
{
    const struct state *state = &h->shadow->state;
    const struct state_numbers *n = &state->numbers;
    h->revision = h->revision > 0 ? h->revision : n->revision;
    h->compact_revision = n->compact_revision;
    if (h->revision > n->revision) {
        return fault_set(
            reterr, ST_FUTURE_REVISION,
            "cannot compute the KV hash: revision %lld has not been "
            "written to this member's store yet; retry later",
            (long long)h->revision);
    }
    if (h->revision < n->compact_revision) {
        return fault_set(reterr, ST_COMPACTED, "revision %lld is compacted",
                         (long long)h->revision);
    }
    if (h->kind == STORE_HASH_KV_AT && h->revision == h->compact_revision) {
        h->compacted = compacted_read(n, &state->local, &state->records);
        h->compact_revision =
            h->compacted.to > 0 ? h->compacted.from : h->compact_revision;
    }
    return ST_OK;
}

static enum status begin(struct store *s, bool unflushed,
                         enum store_hash_kind kind, int64_t revision,
                         struct store_hasher **ret, struct fault *reterr)
{
    struct store_hasher *h = xcalloc(1, sizeof *h);
    h->kind = kind;
    h->revision = revision;
    enum status st = shadow_open(s, unflushed, &h->shadow, reterr);
    if (st == ST_OK) {
        st = choose_revision(h, reterr);
    }
    if (st != ST_OK) {
        store_hasher_free(h);
        return st;
    }
    *ret = h;
    return ST_OK;
}

struct store_hasher *store_hasher_prepare(struct store *s,
                                          enum store_hash_kind kind,
                                          int64_t revision)
{
    struct store_hasher *h = xcalloc(1, sizeof *h);
    h->kind = kind;
    h->revision = revision;
    h->shadow = shadow_new(s);
    return h;
}

enum status store_hasher_begin(struct store *s, enum store_hash_kind kind,
                               int64_t revision, struct store_hasher **ret,
                               struct fault *reterr)
{
    return begin(s, false, kind, revision, ret, reterr);
}

enum status store_hasher_begin_unflushed(struct store *s,
                                         enum store_hash_kind kind,
                                         int64_t revision,
                                         struct store_hasher **ret,
                                         struct fault *reterr)
{
    return begin(s, true, kind, revision, ret, reterr);
}

void store_hasher_stop(struct store_hasher *h)
{
    atomic_store(&h->stop, true);
}

void store_hasher_free(struct store_hasher *h)
{
    if (h == NULL) {
        return;
    }
    shadow_close(h->shadow);
    buf_fini(&h->row);
    free(h);
}

enum status hasher_go_on(struct store_hasher *h, struct fault *reterr)
{
    return atomic_load(&h->stop)
               ? fault_set(reterr, ST_CANCELED,
                           "the hash computation was canceled")
               : ST_OK;
}

/* --- the live state --- */

static enum status add_live(struct store_hasher *h, struct bytes key,
                            struct version *v, struct fault *reterr)
{
    enum status st = version_check(h->shadow, key, v, reterr);
    if (st == ST_OK) {
        st = version_find_author(h->shadow, v, reterr);
    }
    if (st == ST_OK) {
        buf_clear(&h->row);
        write_sized(&h->row, key);
        record_write_version(&h->row, v);
        write_varint(&h->row, v->value.size);
        h->crc = crc32c(h->crc, buf_bytes(&h->row));
        h->crc = crc32c(h->crc, v->value);
    }
    return st;
}

static enum status hash_state(struct store_hasher *h, struct fault *reterr)
{
    struct arena arena = {0};
    struct merge m = {0};
    bool found = true;
    enum status st = merge_open(&m, h->shadow, h->revision, &arena, reterr);
    if (st == ST_OK) {
        st = merge_seek(&m, BYTES_NONE, reterr);
    }
    while (st == ST_OK && found) {
        struct bytes key;
        struct version v;
        arena_clear(&arena);
        st = merge_next(&m, &found, &key, &v, reterr);
        if (st == ST_OK && found) {
            st = add_live(h, key, &v, reterr);
        }
        if (st == ST_OK) {
            st = hasher_go_on(h, reterr);
        }
    }
    merge_close(&m);
    arena_fini(&arena);
    return st;
}

static enum status run(struct store_hasher *h, struct store_hash *ret,
                       struct fault *reterr)
{
    enum status st = ST_OK;
    switch (h->kind) {
    case STORE_HASH_KV:
    case STORE_HASH_KV_AT:
        st = hasher_kv(h, reterr);
        break;
    case STORE_HASH_STATE:
        st = hash_state(h, reterr);
        break;
    case STORE_HASH_ALL:
        st = store_hash(h->shadow, &h->crc, reterr);
        break;
    }
    if (st == ST_OK) {
        st = pieces_check(h->shadow, &h->stop, reterr);
    }
    if (st == ST_OK) {
        *ret = (struct store_hash){.hash = h->crc,
                                   .compact_revision = h->compact_revision,
                                   .revision = h->revision};
    }
    return st;
}

enum status store_hasher_run(struct store_hasher *h, struct store_hash *ret,
                             struct fault *reterr)
{
    enum status st = ST_OK;
    if (h->shadow->view.txn == NULL) {
        st = shadow_load(h->shadow, reterr);
        st = st == ST_OK ? choose_revision(h, reterr) : st;
    }
    st = st == ST_OK ? run(h, ret, reterr) : st;
    view_close(h->shadow);
    return st;
}
