/* The second commit of a large flush, which releases its pages (store-S32). */

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "store/internal.h"
#include "tests/store/snapshot/transfer_rig.h"

#define LARGE_KEYS 1100
#define META_PAGES 2
#define PATH_SIZE  600

static struct rig rig;
static unsigned commits;
/* Runs between a flush's two commits. An error makes the second one fail. */
static int (*between_commits)(void);

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
int __real_mdb_txn_commit(MDB_txn *txn);
int __wrap_mdb_txn_commit(MDB_txn *txn);
int __wrap_mdb_txn_commit(MDB_txn *txn)
{
    const bool is_second = ++commits == 2;
    const int rc = is_second && between_commits != NULL ? between_commits() : 0;
    if (rc != 0) {
        mdb_txn_abort(txn);
        return rc;
    }
    return __real_mdb_txn_commit(txn);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* Writes that many keys, and compacts their earlier versions. */
static void rewrite(int keys)
{
    for (int i = 0; i < keys; i++) {
        (void)rig_do(&rig, "put k%04d %0100llu", i,
                     (unsigned long long)rig.index);
    }
    rig_deliver(&rig);
    EXPECT_INT(rig_compact(&rig, store_revision(rig.store)), ST_OK);
}

static enum status run_flush(struct store_flush *f, int (*between)(void))
{
    commits = 0;
    between_commits = between;
    const enum status st = store_flush_run(f, &rig.fault);
    between_commits = NULL;
    return st;
}

static void flush(int (*between)(void))
{
    struct store_flush *f = store_flush_begin(rig.store);
    EXPECT_INT(run_flush(f, between), ST_OK);
    EXPECT_INT(store_flush_end(rig.store, f, &rig.fault), ST_OK);
}

static void rewrite_and_flush(int times)
{
    for (int i = 0; i < times; i++) {
        rewrite(LARGE_KEYS);
        flush(NULL);
    }
}

TEST(release, the_next_flush_reuses_the_freed_pages)
{
    rig_begin(&rig);
    rewrite_and_flush(2); /* the second one frees the pages of the first */
    const uint64_t before = lmdb_env_file_bytes(&rig.store->env);
    rewrite_and_flush(3);
    EXPECT(lmdb_env_file_bytes(&rig.store->env) < before + before / 20);
    rig_end(&rig);
}

TEST(release, a_small_flush_commits_once)
{
    rig_begin(&rig);
    rewrite(30);
    flush(NULL);
    EXPECT_INT(commits, 1);
    rig_end(&rig);
}

/* --- a reader that both commits overtake --- */

static int reader_stopped[2], flush_ended[2];

static int protect_meta_pages(int protection)
{
    return mprotect((void *)(uintptr_t)rig.store->view.map.base,
                    META_PAGES * rig.store->env.page_size, protection);
}

/* The reader has chosen its transaction, and is about to copy the meta page. */
static void stop_reader(int number)
{
    char byte = (char)number;
    must(protect_meta_pages(PROT_READ) == 0);
    must(write(reader_stopped[1], &byte, 1) == 1);
    must(read(flush_ended[0], &byte, 1) == 1);
}

static void *overtake_reader(void *f)
{
    char byte;
    if (read(reader_stopped[0], &byte, 1) == 1) {
        must(run_flush(f, NULL) == ST_OK);
        must(write(flush_ended[1], &byte, 1) == 1);
    }
    return NULL;
}

/* Runs a large flush in the middle of the reader's mdb_txn_begin(). */
static void expect_reader_survives(enum status (*reader)(void))
{
    const struct sigaction stop = {.sa_handler = stop_reader};
    struct sigaction previous;
    pthread_t thread;
    rig_begin(&rig);
    rewrite_and_flush(1);
    if (rig.store->view.map.base == NULL) {
        SKIP("the address of LMDB's map is unknown");
    }
    rewrite(LARGE_KEYS);
    struct store_flush *f = store_flush_begin(rig.store);
    commits = 0;
    must(pipe(reader_stopped) == 0);
    must(pipe(flush_ended) == 0);
    must(pthread_create(&thread, NULL, overtake_reader, f) == 0);
    must(sigaction(SIGSEGV, &stop, &previous) == 0);
    must(protect_meta_pages(PROT_NONE) == 0);
    const enum status st = reader();
    must(sigaction(SIGSEGV, &previous, NULL) == 0);
    (void)close(reader_stopped[1]);
    must(pthread_join(thread, NULL) == 0);
    (void)close(reader_stopped[0]);
    (void)close(flush_ended[0]);
    (void)close(flush_ended[1]);
    EXPECT_INT(commits, 2);
    if (st != ST_OK) {
        fail_msg("the reader failed: %s", rig.fault.text);
    }
    EXPECT_INT(store_flush_end(rig.store, f, &rig.fault), ST_OK);
    rig_end(&rig);
}

static enum status begin_snapshot(void)
{
    struct store_export *e = NULL;
    const enum status st = store_export_begin(rig.store, 4096, &e, &rig.fault);
    store_export_free(e);
    return st;
}

static enum status begin_scan(void)
{
    struct store *shadow = shadow_new(rig.store);
    const enum status st = shadow_load(shadow, &rig.fault);
    shadow_close(shadow);
    return st;
}

TEST(release, an_overtaken_snapshot_sees_no_damage)
{
    expect_reader_survives(begin_snapshot);
}

TEST(release, an_overtaken_scan_sees_no_damage)
{
    expect_reader_survives(begin_scan);
}

/* --- power cuts --- */

static struct buf after_first_commit;

static void read_image(struct buf *to)
{
    struct stat file;
    const int fd = store_dup_file(rig.store);
    must(fstat(fd, &file) == 0);
    buf_clear(to);
    const size_t size = (size_t)file.st_size;
    must(pread(fd, buf_extend(to, size), size, 0) == file.st_size);
    (void)close(fd);
}

static int keep_image(void)
{
    read_image(&after_first_commit);
    return 0;
}

/* Opens what a power cut leaves of a commit that turns `old` into `new`, before
 * it writes its meta page: each other page arrives with the given chance. */
static void expect_after_power_cut(const struct buf *old, const struct buf *new,
                                   unsigned percent, uint32_t digest,
                                   uint64_t index)
{
    const size_t page = rig.store->env.page_size;
    struct rig after;
    struct prng prng;
    char path[PATH_SIZE];
    prng_init(&prng, test_seed() + percent);
    transfer_rig_begin(&after);
    must(mkdir(after.path, 0700) == 0);
    (void)snprintf(path, sizeof path, "%s/data.mdb", after.path);
    const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    must(write(fd, old->data, old->size) == (ssize_t)old->size);
    for (size_t at = META_PAGES * page; at < new->size; at += page) {
        if (prng_below(&prng, 100) < percent) {
            must(pwrite(fd, new->data + at, page, (off_t)at) == (ssize_t)page);
        }
    }
    (void)close(fd);
    transfer_open(&after);
    EXPECT_INT(store_applied_index(after.store), index);
    EXPECT_INT(transfer_digest(&after), digest);
    after.index = index + 1;
    (void)rig_do(&after, "put later 1");
    rig_flush(&after);
    rig_end(&after);
}

TEST(release,
     a_power_cut_between_the_commits_or_in_the_next_flush_loses_nothing)
{
    struct buf released = {0};
    rig_begin(&rig);
    rewrite_and_flush(3);
    rewrite(LARGE_KEYS);
    const uint32_t digest = transfer_digest(&rig);
    const uint64_t index = store_applied_index(rig.store);
    flush(keep_image);
    EXPECT_INT(commits, 2);
    read_image(&released);
    for (unsigned percent = 0; percent <= 100; percent += 25) {
        expect_after_power_cut(&after_first_commit, &released, percent, digest,
                               index);
    }
    rewrite(LARGE_KEYS);
    flush(keep_image); /* it overwrites the released pages */
    for (unsigned percent = 0; percent <= 100; percent += 25) {
        expect_after_power_cut(&released, &after_first_commit, percent, digest,
                               index);
    }
    buf_fini(&released);
    buf_fini(&after_first_commit);
    rig_end(&rig);
}

/* --- a second commit that fails --- */

static int fail_with_io_error(void)
{
    return EIO;
}

TEST(release, an_io_error_is_reported)
{
    rig_begin(&rig);
    rewrite(LARGE_KEYS);
    EXPECT_INT(run_flush(store_flush_begin(rig.store), fail_with_io_error),
               ST_IO);
    rig_end(&rig);
}

static char filler[PATH_SIZE];

static int fill_disk(void)
{
    static const char zeros[4096];
    const int fd = open(filler, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    while (write(fd, zeros, sizeof zeros) > 0) {
    }
    EXPECT_INT(errno, ENOSPC);
    (void)close(fd);
    return 0;
}

TEST(release, a_flush_succeeds_if_the_disk_fills_up_between_the_commits)
{
    const char *disk = test_directory();
    if (unshare(CLONE_NEWNS) != 0 ||
        mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0 ||
        mount("full", disk, "tmpfs", 0, "size=8m") != 0) {
        SKIP("mounting is not allowed here");
    }
    transfer_rig_begin(&rig);
    (void)snprintf(rig.path, sizeof rig.path, "%s/store", disk);
    (void)snprintf(filler, sizeof filler, "%s/filler", disk);
    transfer_open(&rig);
    rewrite(LARGE_KEYS);
    const uint32_t digest = transfer_digest(&rig);
    const size_t transaction = mdb_txn_id(rig.store->view.txn);
    flush(fill_disk);
    EXPECT_INT(commits, 2);
    EXPECT_INT(mdb_txn_id(rig.store->view.txn), transaction + 1);
    EXPECT_INT(store_durable_index(rig.store), rig.index - 1);
    EXPECT_INT(transfer_digest(&rig), digest);

    rewrite(LARGE_KEYS);
    const uint32_t later_digest = transfer_digest(&rig);
    struct store_flush *f = store_flush_begin(rig.store);
    EXPECT_INT(run_flush(f, NULL), ST_NO_SPACE);
    must(unlink(filler) == 0);
    EXPECT_INT(run_flush(f, NULL), ST_OK);
    EXPECT_INT(store_flush_end(rig.store, f, &rig.fault), ST_OK);
    rig_restart(&rig);
    EXPECT_INT(transfer_digest(&rig), later_digest);
    rig_end(&rig);
    must(umount(disk) == 0);
}
