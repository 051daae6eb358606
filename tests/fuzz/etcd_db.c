/* Opens a mutated etcd database file, counts its keys, and loads it into a
 * store, which is then read. The file may be refused. */

#include "lib/base/hash/sha256.h"
#include "lib/base/must.h"
#include "lib/proto/wire.h"
#include "store/etcd/bolt/write.h"
#include "store/etcd/db.h"
#include "store/etcd/names.h"
#include "store/etcd/save.h"
#include "tests/fuzz/directory.h"
#include "tests/fuzz/fuzz.h"

static enum status read_bytes_at(void *arg, uint64_t at, uint8_t *to,
                                 size_t size, struct fault *reterr)
{
    const struct bytes *file = arg;
    (void)reterr;
    must(at + size <= file->size);
    memcpy(to, file->data + at, size);
    return ST_OK;
}

static void load(const struct etcd_db *db)
{
    const struct etcd_db_how how = {.index = 1, .term = 1, .shares = true};
    const char *directory = fuzz_directory();
    struct store_options so;
    struct store *store;
    struct fault fault;
    uint32_t hash;
    store_options_default(&so);
    so.map_size = UINT64_C(64) << 20;
    must(store_open(directory, &so, &store, &fault) == ST_OK);
    if (etcd_db_load(db, store, &how, &fault) == ST_OK) {
        must(store_hash(store, &hash, &fault) == ST_OK);
    }
    store_close(store);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes file = {data, size};
    struct etcd_db db;
    struct etcd_db_count count;
    struct fault fault;
    const struct bolt_source source = {
        .read = read_bytes_at, .arg = &file, .size = size};
    if (etcd_db_open(&db, &source, &fault) == ST_OK) {
        (void)!etcd_db_count(&db, NULL, &count, &fault);
        load(&db);
    }
    return 0;
}

/* --- seeds --- */

/* A file as etcd writes it, small enough for one page. */
static void plain(struct buf *to)
{
    static const struct {
        struct etcd_revision revision;
        const char *key;
        uint64_t create, version, lease;
    } list[] = {
        {{2, 0, false}, "/a", 2, 1, 0},   {{3, 0, false}, "/a", 2, 2, 7},
        {{4, 0, false}, "/d/b", 4, 1, 0}, {{4, 1, true}, "/a", 0, 0, 0},
        {{5, 0, false}, "/d/", 5, 1, 7},  {{6, 0, true}, "gone", 0, 0, 0}};
    struct bolt_row rows[count_of(list)];
    uint8_t keys[count_of(list)][ETCD_REVISION_SIZE_MAX];
    struct buf values[count_of(list)] = {{0}};
    for (size_t i = 0; i < count_of(list); i++) {
        struct buf *v = &values[i];
        wire_add_text(v, 1, list[i].key);
        wire_add_number(v, 2, list[i].create);
        wire_add_number(v, 4, list[i].version);
        wire_add_text(v, 5, "value");
        wire_add_number(v, 6, list[i].lease);
        rows[i].key = (struct bytes){
            keys[i], etcd_revision_write(keys[i], &list[i].revision)};
        rows[i].value = buf_bytes(v);
    }
    static const uint8_t id[8] = {[7] = 7};
    static const uint8_t lease_value[] = {8, 7, 16, 60};
    static const uint8_t compacted[17] = {[7] = 3, [8] = '_'};
    const struct bolt_row lease = {{id, sizeof id},
                                   {lease_value, sizeof lease_value}};
    const struct bolt_row meta = {bytes_of("finishedCompactRev"),
                                  {compacted, sizeof compacted}};
    const struct bolt_plan plans[] = {
        {.name = "key", .rows = rows, .rows_count = count_of(rows)},
        {.name = "lease", .rows = &lease, .rows_count = 1},
        {.name = "meta", .rows = &meta, .rows_count = 1}};
    bool done = false;
    struct bolt_writer *w = bolt_writer_new(plans, count_of(plans), to);
    must(bolt_writer_end(w, to, &done) && done);
    bolt_writer_free(w);
    for (size_t i = 0; i < count_of(values); i++) {
        buf_fini(&values[i]);
    }
}

/* The same state as keelfs saves it. */
static void ours(struct buf *to)
{
    struct buf file = {0};
    struct etcd_db db;
    struct store_options so;
    struct store *store;
    struct fault fault;
    struct etcd_save *save;
    const struct etcd_db_how how = {.index = 1, .term = 1};
    plain(&file);
    struct bytes bytes = buf_bytes(&file);
    const struct bolt_source source = {
        .read = read_bytes_at, .arg = &bytes, .size = bytes.size};
    store_options_default(&so);
    so.map_size = UINT64_C(64) << 20;
    must(etcd_db_open(&db, &source, &fault) == ST_OK);
    must(store_open(fuzz_directory(), &so, &store, &fault) == ST_OK);
    must(etcd_db_load(&db, store, &how, &fault) == ST_OK);
    must(etcd_save_begin(store, false, 1, NULL, 0, &save, &fault) == ST_OK);
    for (bool done = false; !done;) {
        must(etcd_save_next(save, to, &done, &fault) == ST_OK);
    }
    etcd_save_free(save);
    store_close(store);
    to->size -= SHA256_SIZE;
    buf_fini(&file);
}

bool fuzz_seed(size_t n, struct buf *to)
{
    if (n == 0) {
        plain(to);
    } else if (n == 1) {
        ours(to);
    }
    return n < 2;
}
