/* Damage that bits turned over at random find too rarely: rows that are hidden,
 * older trees, and damage that a flush could seal with a new checksum. */

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "store/backend/tree.h"
#include "tests/store/rig.h"

/* A tree of keys "k0" to "k8" within one transaction, of which one row is taken
 * away behind its back: what a damaged page header does. */
struct hidden {
    struct lmdb_env env;
    struct tree tree;
};

static void hide(struct hidden *h, unsigned row)
{
    char path[600];
    struct fault fault;
    struct tree_writer w;
    (void)snprintf(path, sizeof path, "%s", test_directory());
    const struct store_options options = {.map_size = 1 << 24};
    EXPECT_INT(lmdb_env_open(&h->env, path, &options, &fault), ST_OK);
    MDB_txn *txn;
    EXPECT_INT(mdb_txn_begin(h->env.env, NULL, 0, &txn), 0);
    h->tree = (struct tree){
        .txn = txn, .dbi = h->env.trees[TREE_CURRENT], .id = TREE_CURRENT};
    EXPECT_INT(tree_writer_begin(&w, &h->tree, &fault), ST_OK);
    for (unsigned i = 0; i <= 8; i += 2) {
        char key[3] = {'k', (char)('0' + i), 0};
        EXPECT_INT(
            tree_put(&w, bytes_of(key), bytes_of("h"), BYTES_NONE, 0, &fault),
            ST_OK);
    }
    EXPECT_INT(tree_writer_end(&w, &fault), ST_OK);
    tree_writer_fini(&w);
    char key[3] = {'k', (char)('0' + row), 0};
    MDB_val k = {2, key};
    EXPECT_INT(mdb_del(txn, h->tree.dbi, &k, NULL), 0);
}

static void hide_end(struct hidden *h)
{
    mdb_txn_abort(h->tree.txn);
    lmdb_env_close(&h->env);
}

/* Wherever the row stood: looking for it, for what never was beside it, and
 * walking over it are all noticed. */
TEST(damage, hidden_rows_are_noticed)
{
    for (unsigned row = 0; row <= 8; row += 2) {
        struct hidden h;
        struct fault fault;
        struct row found;
        bool there;
        hide(&h, row);
        char key[3] = {'k', (char)('0' + row), 0};
        EXPECT_INT(tree_get(&h.tree, bytes_of(key), &there, &found, &fault),
                   ST_CORRUPT);
        key[1]++;
        EXPECT_INT(tree_get(&h.tree, bytes_of(key), &there, &found, &fault),
                   ST_CORRUPT);
        struct tree_cursor c;
        EXPECT_INT(tree_cursor_open(&c, &h.tree, &fault), ST_OK);
        enum status st = tree_cursor_seek(&c, bytes_of("a"), &fault);
        while (st == ST_OK && !c.at_end) {
            st = tree_cursor_next(&c, &fault);
        }
        EXPECT_INT(st, ST_CORRUPT);
        tree_cursor_close(&c);
        hide_end(&h);
    }
}

/* LMDB cannot split a page in which a row claims to be much larger. The
 * member must repair its store then, because a restart meets the same page. */
TEST(damage, a_wrong_key_size_is_noticed_when_its_page_splits)
{
    struct hidden h;
    struct fault fault;
    struct tree_writer w;
    MDB_cursor *cursor;
    MDB_val last, data;
    hide(&h, 6);
    EXPECT_INT(mdb_cursor_open(h.tree.txn, h.tree.dbi, &cursor), 0);
    EXPECT_INT(mdb_cursor_get(cursor, &last, &data, MDB_LAST), 0);
    ((uint8_t *)last.mv_data)[-1] ^= 0x10; /* adds 4 KiB to the key's size */
    mdb_cursor_close(cursor);
    enum status st = tree_writer_begin(&w, &h.tree, &fault);
    for (unsigned i = 0; st == ST_OK && i < 9999; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "a%04u", i);
        st = tree_put(&w, bytes_of(key), bytes_of("h"), BYTES_NONE, 0, &fault);
    }
    EXPECT(strstr(fault.text, "MDB_PAGE_FULL") != NULL);
    EXPECT_INT(st, ST_CORRUPT);
    tree_writer_fini(&w);
    hide_end(&h);
}

/* --- the file --- */

static int open_file(const struct rig *r)
{
    char path[600];
    (void)snprintf(path, sizeof path, "%s/data.mdb", r->path);
    const int fd = open(path, O_RDWR | O_CLOEXEC);
    must(fd >= 0);
    return fd;
}

/* Puts a few revisions into the file and closes it. */
static void closed_store(struct rig *r)
{
    rig_begin(r);
    for (int i = 0; i < 3; i++) {
        (void)rig_do(r, "put a some-value-%d-of-this-key", i);
        rig_flush(r);
    }
    store_close(r->store);
    r->store = NULL;
}

#define META_TXN  144
#define META_ROOT (16 + 24 + 48 + 40)

/* LMDB takes the meta page with the higher number. One damaged number, and it
 * goes on from the commit before, whose log may be gone: acknowledged writes
 * would be lost without a word. */
TEST(damage, an_older_commit_is_not_taken_for_the_newest)
{
    for (unsigned bit = 0; bit < 12; bit++) {
        struct rig r;
        closed_store(&r);
        const int fd = open_file(&r);
        uint8_t metas[2][8];
        for (unsigned i = 0; i < 2; i++) {
            must(pread(fd, metas[i], 8, i * 4096 + META_TXN) == 8);
        }
        const unsigned newest = get_u64(metas[1]) > get_u64(metas[0]);
        metas[newest][bit / 8] ^= (uint8_t)(1u << (bit % 8));
        must(pwrite(fd, metas[newest], 8, newest * 4096 + META_TXN) == 8);
        (void)close(fd);
        EXPECT_INT(store_open(r.path, &r.options, &r.store, &r.fault),
                   ST_CORRUPT);
        r.store = NULL;
        rig_end(&r);
    }
}

/* Likewise when its root page number leads to the tree before. */
TEST(damage, an_older_tree_is_not_taken_for_the_newest)
{
    struct rig r;
    closed_store(&r);
    const int fd = open_file(&r);
    uint8_t txns[2][8], roots[2][8];
    for (unsigned i = 0; i < 2; i++) {
        must(pread(fd, txns[i], 8, i * 4096 + META_TXN) == 8);
        must(pread(fd, roots[i], 8, i * 4096 + META_ROOT) == 8);
    }
    const unsigned newest = get_u64(txns[1]) > get_u64(txns[0]);
    EXPECT(memcmp(roots[0], roots[1], 8) != 0);
    must(pwrite(fd, roots[1 - newest], 8, newest * 4096 + META_ROOT) == 8);
    (void)close(fd);
    EXPECT_INT(store_open(r.path, &r.options, &r.store, &r.fault), ST_CORRUPT);
    EXPECT(strstr(r.fault.text, "transaction") != NULL);
    r.store = NULL;
    rig_end(&r);
}

#define META_FREE  (16 + 24 + 40)
#define FREE_FIRST 16 /* offsets of rows; a key is behind 8 bytes */

static unsigned u16_at(const uint8_t *at)
{
    return at[0] | (unsigned)at[1] << 8;
}

/* A flipped bit can turn an entry of the directory of tables, or the root that
 * it names, into the previous commit's, whose rows have valid checksums. */
TEST(damage, an_older_copy_of_one_table_is_not_taken_for_the_newest)
{
    for (int moves_entry = 0; moves_entry <= 1; moves_entry++) {
        struct rig r;
        closed_store(&r);
        const int fd = open_file(&r);
        const size_t size = (size_t)lseek(fd, 0, SEEK_END);
        uint8_t *file = xmalloc(size);
        must(pread(fd, file, size, 0) == (ssize_t)size);
        const size_t newest =
            get_u64(file + 4096 + META_TXN) > get_u64(file + META_TXN);
        uint8_t *page = file + 4096 * get_u64(file + newest * 4096 + META_ROOT);
        const uint8_t *old =
            file + 4096 * get_u64(file + (1 - newest) * 4096 + META_ROOT);
        const unsigned entry = u16_at(page + FREE_FIRST);
        EXPECT(memcmp(page + entry + 8, "current", 7) == 0);
        if (moves_entry) {
            /* Offsets point forward, so put both pages at the end. */
            const uint64_t number = size / 4096;
            put_u64(file + newest * 4096 + META_ROOT, number);
            put_u64(file + newest * 4096 + META_TXN - 8, number + 1);
            put_u64(page, number);
            page[FREE_FIRST + 1] ^= 0x10;
            must(pwrite(fd, page, 4096, (off_t)size) == 4096);
            must(pwrite(fd, old, 4096, (off_t)size + 4096) == 4096);
        } else {
            const unsigned root = entry + 8 + 7 + 40;
            memcpy(page + root, old + root, 8);
        }
        must(pwrite(fd, file, size, 0) == (ssize_t)size);
        (void)close(fd);
        free(file);
        EXPECT_INT(store_open(r.path, &r.options, &r.store, &r.fault),
                   ST_CORRUPT);
        EXPECT(strstr(r.fault.text, "directory of tables") != NULL);
        rig_end(&r);
    }
}

/* Opens the store and writes to it: the signal that ended this, or 0. */
static int signal_of_writing(struct rig *r)
{
    (void)fflush(NULL);
    const pid_t pid = fork();
    must(pid >= 0);
    if (pid == 0) {
        const int null = open("/dev/null", O_WRONLY);
        (void)signal(SIGABRT, SIG_DFL); /* not the test runner's */
        (void)dup2(null, 2);
        enum status st = store_open(r->path, &r->options, &r->store, &r->fault);
        for (int i = 0; i < 4 && st == ST_OK; i++) {
            (void)rig_do(r, "put b%d value", i);
            struct store_flush *f = store_flush_begin(r->store);
            st = store_flush_run(f, &r->fault);
            if (st == ST_OK) {
                st = store_flush_end(r->store, f, &r->fault);
            }
        }
        _exit(0);
    }
    int how;
    must(waitpid(pid, &how, 0) == pid);
    return WIFSIGNALED(how) ? WTERMSIG(how) : 0;
}

/* LMDB notices that its list of free pages is wrong when it writes, and cannot
 * go on: that is damage, and no fault of the program. */
TEST(damage, a_wrong_list_of_free_pages_is_no_broken_invariant)
{
    struct rig r;
    closed_store(&r);
    const int fd = open_file(&r);
    uint8_t txns[2][8], root[8], page[4096];
    for (unsigned i = 0; i < 2; i++) {
        must(pread(fd, txns[i], 8, i * 4096 + META_TXN) == 8);
    }
    const unsigned newest = get_u64(txns[1]) > get_u64(txns[0]);
    must(pread(fd, root, 8, newest * 4096 + META_FREE) == 8);
    const off_t at = (off_t)get_u64(root) * 4096;
    const off_t size = lseek(fd, 0, SEEK_END);
    uint8_t *whole = xmalloc((size_t)size);
    must(pread(fd, whole, (size_t)size, 0) == size);
    memcpy(page, whole + at, sizeof page);
    const unsigned rows = (u16_at(page + 12) - FREE_FIRST) / 2;
    EXPECT(rows > 0);
    for (unsigned i = 0; i < rows * 4; i++) {
        const unsigned key = u16_at(page + FREE_FIRST + i / 4 * 2) + 8U;
        whole[at + key] ^= (uint8_t)(1U << (i % 4));
        must(pwrite(fd, whole, (size_t)size, 0) == size);
        EXPECT(signal_of_writing(&r) != SIGABRT);
        whole[at + key] ^= (uint8_t)(1U << (i % 4));
    }
    (void)close(fd);
    free(whole);
    rig_end(&r);
}

/* Damages the value wherever it stands in the file. */
static void damage_value(const struct rig *r, const char *value)
{
    const int fd = open_file(r);
    const off_t size = lseek(fd, 0, SEEK_END);
    uint8_t *whole = xmalloc((size_t)size);
    must(pread(fd, whole, (size_t)size, 0) == size);
    unsigned found = 0;
    uint8_t *at = whole;
    while ((at = memmem(at, (size_t)(whole + size - at), value,
                        strlen(value))) != NULL) {
        at[3] ^= 4;
        found++;
    }
    EXPECT(found > 0);
    must(pwrite(fd, whole, (size_t)size, 0) == size);
    (void)close(fd);
    free(whole);
}

static enum status get(struct rig *r, int64_t revision, bool keys_only)
{
    struct kv_range_result got;
    const struct kv_range_spec spec = {.keys = {.key = bytes_of("a")},
                                       .revision = revision,
                                       .keys_only = keys_only};
    return store_range(r->store, &spec, r->results, &got, &r->fault);
}

/* A value that is superseded moves to history. Its damage must go with it, not
 * get a new checksum on the way. */
TEST(damage, a_flush_does_not_seal_damage)
{
    struct rig r;
    rig_begin(&r);
    (void)rig_do(&r, "put a the-value-that-is-damaged");
    rig_flush(&r);
    store_close(r.store);
    damage_value(&r, "the-value-that-is-damaged");
    EXPECT_INT(store_open(r.path, &r.options, &r.store, &r.fault), ST_OK);
    EXPECT_INT(get(&r, 0, false), ST_CORRUPT);
    EXPECT(strstr(r.fault.text, "key 'a'") != NULL);
    EXPECT_INT(get(&r, 0, true), ST_OK); /* what is not read does no harm */
    (void)rig_do(&r, "put a whole-again");
    EXPECT_INT(get(&r, 0, false), ST_OK);
    rig_flush(&r);
    EXPECT_INT(get(&r, 0, false), ST_OK);
    EXPECT_INT(get(&r, 2, false), ST_CORRUPT);
    rig_end(&r);
}

/* A write that would carry a damaged value on stops the node; it does not write
 * the value anew, with a checksum that holds. */
TEST(damage, apply_stops_at_damage)
{
    static const struct kv_op ops[] = {
        {.type = KV_OP_MOVE,
         .move = {.from = {(const uint8_t *)"a", 1},
                  .to = {(const uint8_t *)"b", 1}}},
        {.type = KV_OP_PUT,
         .put = {.key = {(const uint8_t *)"a", 1}, .ignore_value = true}},
        {.type = KV_OP_PUT,
         .put = {.key = {(const uint8_t *)"a", 1}, .prev_kv = true}},
        {.type = KV_OP_RANGE,
         .range = {.keys = {.key = {(const uint8_t *)"a", 1}}}},
    };
    for (unsigned i = 0; i < count_of(ops); i++) {
        struct rig r;
        rig_begin(&r);
        (void)rig_do(&r, "put a the-value-that-is-damaged");
        rig_flush(&r);
        store_close(r.store);
        damage_value(&r, "the-value-that-is-damaged");
        EXPECT_INT(store_open(r.path, &r.options, &r.store, &r.fault), ST_OK);
        const struct kv_txn_spec txn = {.success = &ops[i], .success_count = 1};
        const struct store_stamp stamp = {.time_ns = 1};
        struct buf command = {0};
        store_encode_txn(&stamp, &txn, &command);
        EXPECT_INT(store_apply(r.store, 2, 1, buf_bytes(&command), &r.outcome,
                               &r.fault),
                   ST_CORRUPT);
        buf_fini(&command);
        rig_end(&r);
    }
}
