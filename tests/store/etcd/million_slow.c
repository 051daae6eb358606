/* Imports and exports a million keys, in memory that does not grow with their
 * number. */

#include <fcntl.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "lib/proto/wire.h"
#include "store/etcd/bolt/write.h"
#include "store/etcd/db.h"
#include "store/etcd/names.h"
#include "store/etcd/save.h"
#include "tests/support/test.h"

#define KEYS       1000000u
#define VALUE_SIZE 200u
#define MEMORY_MB  200

struct file {
    int fd;
    uint64_t size;
};

static enum status read_file(void *arg, uint64_t at, uint8_t *to, size_t size,
                             struct fault *reterr)
{
    const struct file *f = arg;
    (void)reterr;
    EXPECT_INT(pread(f->fd, to, size, (off_t)at), size);
    return ST_OK;
}

static void append(struct file *f, struct buf *piece)
{
    EXPECT_INT(write(f->fd, piece->data, piece->size), piece->size);
    f->size += piece->size;
    buf_clear(piece);
}

static void open_file(struct file *f, const char *name)
{
    char path[600];
    (void)snprintf(path, sizeof path, "%s/%s", test_directory(), name);
    *f = (struct file){.fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
    EXPECT(f->fd >= 0);
}

static double seconds(clockid_t clock)
{
    struct timespec t;
    must(clock_gettime(clock, &t) == 0);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Returns the memory in use, without file pages that the kernel can drop. */
static long memory_mb(void)
{
    static char text[8192];
    FILE *f = fopen("/proc/self/status", "re");
    EXPECT(f != NULL);
    text[fread(text, 1, sizeof text - 1, f)] = '\0';
    EXPECT_INT(fclose(f), 0);
    const char *at = strstr(text, "RssAnon:");
    EXPECT(at != NULL);
    return strtol(at + strlen("RssAnon:"), NULL, 10) / 1024;
}

/* The time that a phase took, and the memory in use after it. */
struct took {
    double wall, cpu;
    long memory;
};
static struct took took(const struct took *since)
{
    const struct took now = {.wall = seconds(CLOCK_MONOTONIC),
                             .cpu = seconds(CLOCK_PROCESS_CPUTIME_ID),
                             .memory = memory_mb()};
    return since == NULL ? now
                         : (struct took){now.wall - since->wall,
                                         now.cpu - since->cpu, now.memory};
}

/* Writes an etcd database with random keys, each written once. */
static void make(struct file *f)
{
    struct bolt_plan plan = {.name = "key",
                             .rows_max = KEYS,
                             .bytes_max = KEYS * (uint64_t)(300 + VALUE_SIZE),
                             .key_max = ETCD_REVISION_SIZE,
                             .row_max = 300 + VALUE_SIZE};
    static const uint8_t value[VALUE_SIZE] = {1};
    struct buf piece = {0}, row = {0};
    struct prng p;
    bool done = false;
    prng_init(&p, 1);
    struct bolt_writer *w = bolt_writer_new(&plan, 1, &piece);
    for (uint64_t i = 0; i < KEYS; i++) {
        uint8_t name[ETCD_REVISION_SIZE_MAX];
        char key[64];
        const struct etcd_revision r = {.main = (int64_t)i + 2};
        (void)snprintf(key, sizeof key, "/registry/pods/%03llu/%016llx",
                       (unsigned long long)prng_below(&p, 500),
                       (unsigned long long)prng_next(&p));
        buf_clear(&row);
        wire_add_text(&row, 1, key);
        wire_add_number(&row, 2, i + 2);
        wire_add_number(&row, 3, i + 2);
        wire_add_number(&row, 4, 1);
        wire_add_bytes(&row, 5, (struct bytes){value, sizeof value});
        EXPECT(bolt_writer_put(
            w, 0, (struct bytes){name, etcd_revision_write(name, &r)},
            buf_bytes(&row), &piece));
        if (piece.size > 1 << 20) {
            append(f, &piece);
        }
    }
    while (!done) {
        EXPECT(bolt_writer_end(w, &piece, &done));
        append(f, &piece);
    }
    bolt_writer_free(w);
    buf_fini(&piece);
    buf_fini(&row);
}

static void save(struct store *s, struct file *to)
{
    struct etcd_save *save;
    struct fault fault;
    struct buf piece = {0};
    EXPECT_INT(etcd_save_begin(s, false, 1, NULL, 0, &save, &fault), ST_OK);
    for (bool done = false; !done;) {
        EXPECT_INT(etcd_save_next(save, &piece, &done, &fault), ST_OK);
        append(to, &piece);
    }
    EXPECT_INT(etcd_save_remaining(save), 0);
    etcd_save_free(save);
    buf_fini(&piece);
}

TEST(etcdfile, a_million_keys_in_and_out_in_bounded_memory)
{
    struct file in, out;
    struct etcd_db db;
    struct etcd_db_count count;
    struct fault fault;
    struct store_options so;
    struct store *s;
    const struct etcd_db_how how = {.index = 1, .term = 1};
    open_file(&in, "in");
    make(&in);
    const struct bolt_source source = {
        .read = read_file, .arg = &in, .size = in.size};
    store_options_default(&so);
    EXPECT_INT(store_open(test_directory(), &so, &s, &fault), ST_OK);
    struct took begun = took(NULL);
    EXPECT_INT(etcd_db_open(&db, &source, &fault), ST_OK);
    EXPECT_INT(etcd_db_load(&db, s, &how, &fault), ST_OK);
    const struct took loading = took(&begun);
    open_file(&out, "out");
    begun = took(NULL);
    save(s, &out);
    const struct took saving = took(&begun);
    const struct bolt_source again = {
        .read = read_file, .arg = &out, .size = out.size - 32};
    EXPECT_INT(etcd_db_open(&db, &again, &fault), ST_OK);
    EXPECT_INT(etcd_db_count(&db, NULL, &count, &fault), ST_OK);
    EXPECT_INT(count.keys_count, KEYS);
    EXPECT_INT(count.revision, KEYS + 1);
    print_message("# %u keys: %.0f MB loaded in %.1f s (%.1f of CPU), %.0f MB "
                  "saved in %.1f s (%.1f), %ld and %ld MB of memory\n",
                  KEYS, (double)in.size / 1e6, loading.wall, loading.cpu,
                  (double)out.size / 1e6, saving.wall, saving.cpu,
                  loading.memory, saving.memory);
    EXPECT(loading.memory < MEMORY_MB && saving.memory < MEMORY_MB);
    store_close(s);
    EXPECT_INT(close(in.fd), 0);
    EXPECT_INT(close(out.fd), 0);
}
