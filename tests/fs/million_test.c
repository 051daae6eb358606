/* A directory of a million names, over the socket pair. */

#include <malloc.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>

#include "fs/notify/watch.h"
#include "tests/fs/rig.h"

#define NAMES 1000000

static double seconds(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static size_t heap_bytes(void)
{
    size_t pages = 0;
    size_t resident = 0;
    FILE *f = fopen("/proc/self/statm", "re");
    EXPECT(f != NULL);
    EXPECT_INT(fscanf(f, "%zu %zu", &pages, &resident), 2);
    (void)fclose(f);
    return resident * 4096;
}

/* Listing costs memory for the names of its pass, and gives it back. */
TEST(million, listed_with_bounded_memory)
{
    static struct rig r;
    /* Fixed at glibc's initial value.  Otherwise the store's large blocks raise
     * it, and memory that the listing frees stays resident. */
    (void)mallopt(M_MMAP_THRESHOLD, 128 * 1024);
    rig_begin(&r, "timeout=60s");
    for (int i = 0; i < NAMES; i++) {
        char key[32];
        const int size = snprintf(key, sizeof key, "/d/name-%07d", i);
        (void)fake_put_bytes(&r.kv,
                             (struct bytes){(const uint8_t *)key, (size_t)size},
                             BYTES_NONE);
        if (i % 10000 == 0) {
            rig_run(&r);
        }
    }
    rig_run(&r);
    const uint64_t d = rig_walk(&r, "d");
    const struct fuse_open_in in = {.flags = 0};
    struct fuse_open_out out;
    const size_t before = heap_bytes();
    const double start = seconds();
    memcpy(&out, rig_call(&r, FUSE_OPENDIR, d, &in, sizeof in, NULL, 0)->body,
           sizeof out);
    struct fuse_read_in read = {.fh = out.fh, .size = 65536};
    size_t count = 0;
    char last[32] = "";
    for (;;) {
        const struct rig_reply *reply =
            rig_call(&r, FUSE_READDIR, d, &read, sizeof read, NULL, 0);
        if (reply->size == 0) {
            break;
        }
        for (size_t at = 0; at < reply->size; count++) {
            struct fuse_dirent e;
            memcpy(&e, reply->body + at, sizeof e);
            char name[32] = "";
            memcpy(name, reply->body + at + FUSE_NAME_OFFSET, e.namelen);
            EXPECT(name[0] == '.' || strcmp(name, last) > 0);
            if (name[0] != '.') {
                memcpy(last, name, sizeof last);
            }
            read.offset = e.off;
            at += FUSE_DIRENT_ALIGN(FUSE_NAME_OFFSET + e.namelen);
        }
    }
    EXPECT_INT(count, NAMES + 2);
    const double took = seconds() - start;
    const size_t grown = heap_bytes() - before;
    print_message("# %d names in %.2f s, %zu KiB\n", NAMES, took, grown / 1024);
    EXPECT(grown < (size_t)NAMES * 48);
    const struct fuse_release_in done = {.fh = out.fh};
    (void)rig_call(&r, FUSE_RELEASEDIR, d, &done, sizeof done, NULL, 0);
    EXPECT(heap_bytes() < before + (1 << 20));
    rig_end(&r);
}

static double cpu_seconds(void)
{
    return (double)clock() / CLOCKS_PER_SEC;
}

/* A member that catches up delivers a rename when the store may have the old
 * name again.  The mount then takes the keys one by one, which must cost about
 * as much per key in a large directory as in a small one. */
static double cpu_per_key_of_late_rename(int keys)
{
    static struct rig r;
    rig_begin(&r, "");
    for (int i = 0; i < keys; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "/a/%07d", i);
        (void)fake_put(&r.kv, key, "");
    }
    rig_run(&r);
    const int64_t before = r.fs->seen_revision;
    fs_feed_end(r.fs);
    (void)fake_move(&r.kv, "/a/", "/b/", true, false);
    const int64_t last = fake_move(&r.kv, "/b/", "/a/", true, false);
    const double start = cpu_seconds();
    fs_feed_begin(r.fs, before);
    rig_run(&r);
    const double took = cpu_seconds() - start;
    EXPECT_INT(r.fs->seen_revision, last);
    print_message("# %d keys in %.2f s of CPU\n", keys, took);
    rig_end(&r);
    return took / keys;
}

TEST(million, late_rename_of_a_large_directory_takes_linear_time)
{
    const double small = cpu_per_key_of_late_rename(2000);
    EXPECT(cpu_per_key_of_late_rename(40000) < 5 * small);
}
