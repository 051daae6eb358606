/* Compares the lock table with the kernel's, on a file in memory: the same
 * requests in the same order must have the same results. */

#include "fs/lock/record.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <unistd.h>

#include "lib/base/prng.h"
#include "tests/support/test.h"

#define OWNERS 5

/* Open file descriptions of one file. They own flock(2) locks and F_OFD_SETLK
 * locks, which the kernel keeps in the same list as a process's locks. */
static int owners[OWNERS];

static void open_owners(void)
{
    char path[32];
    const int file = memfd_create("locks", MFD_CLOEXEC);
    EXPECT(file >= 0);
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", file);
    for (size_t i = 0; i < OWNERS; i++) {
        owners[i] = open(path, O_RDWR | O_CLOEXEC);
        EXPECT(owners[i] >= 0);
    }
    (void)close(file);
}

static void close_owners(void)
{
    for (size_t i = 0; i < OWNERS; i++) {
        (void)close(owners[i]);
    }
}

static struct flock flock_of(const struct fs_lock *l, short type)
{
    return (struct flock){
        .l_type = type,
        .l_whence = SEEK_SET,
        .l_start = (off_t)l->start,
        .l_len = l->end == FS_LOCK_END ? 0 : (off_t)(l->end - l->start + 1)};
}

static short type_of(const struct fs_lock *l)
{
    return l->exclusive ? F_WRLCK : F_RDLCK;
}

/* Returns a random lock request, often at the edges of other locks. */
static struct fs_lock random_lock(struct prng *p, enum fs_lock_kind kind)
{
    struct fs_lock l = {.kind = kind,
                        .exclusive = prng_chance(p, 1, 2),
                        .owner = prng_below(p, OWNERS),
                        .end = FS_LOCK_END};
    if (kind == FS_LOCK_RANGE) {
        l.start = prng_below(p, 12);
        l.end = prng_chance(p, 1, 6) ? FS_LOCK_END
                                     : l.start + prng_below(p, 12 - l.start);
    }
    return l;
}

static void same_conflict(const struct fs_lock_table *t,
                          const struct fs_lock *wanted)
{
    struct flock theirs = flock_of(wanted, type_of(wanted));
    EXPECT_INT(fcntl(owners[wanted->owner], F_OFD_GETLK, &theirs), 0);
    const struct fs_lock *ours = fs_lock_table_conflict(t, wanted, 0);
    EXPECT_INT(ours == NULL ? F_UNLCK : type_of(ours), theirs.l_type);
    if (ours != NULL) {
        const struct flock shown = flock_of(ours, type_of(ours));
        EXPECT_INT(shown.l_start, theirs.l_start);
        EXPECT_INT(shown.l_len, theirs.l_len);
    }
}

TEST(lock_table, range_locks_match_the_kernel)
{
    struct prng p;
    prng_init(&p, test_seed());
    for (size_t round = 0; round < 60; round++) {
        struct fs_lock_table t = {.count = 0};
        open_owners();
        for (size_t step = 0; step < 300; step++) {
            const struct fs_lock l = random_lock(&p, FS_LOCK_RANGE);
            const bool unlocks = prng_chance(&p, 1, 3);
            struct flock k =
                flock_of(&l, (short)(unlocks ? F_UNLCK : type_of(&l)));
            same_conflict(&t, &l);
            const int got = fcntl(owners[l.owner], F_OFD_SETLK, &k);
            const ptrdiff_t count =
                (ptrdiff_t)t.count + fs_lock_table_growth(&t, &l, !unlocks);
            if (unlocks) {
                EXPECT_INT(got, 0);
                fs_lock_table_clear(&t, &l);
                EXPECT_INT(t.count, count);
            } else if (fs_lock_table_conflict(&t, &l, 0) != NULL) {
                EXPECT_INT(got, -1);
            } else {
                EXPECT_INT(got, 0);
                fs_lock_table_set(&t, &l);
                EXPECT_INT(t.count, count);
            }
        }
        close_owners();
        fs_lock_table_fini(&t);
    }
}

/* flock(2) releases the old lock before it requests the new one. Both kinds of
 * lock are in one table, and do not conflict. */
TEST(lock_table, whole_file_locks_match_the_kernel)
{
    struct prng p;
    prng_init(&p, test_seed());
    struct fs_lock_table t = {.count = 0};
    open_owners();
    for (size_t step = 0; step < 5000; step++) {
        const struct fs_lock l = random_lock(&p, FS_LOCK_WHOLE);
        const struct fs_lock other = random_lock(&p, FS_LOCK_RANGE);
        struct flock k = flock_of(&other, type_of(&other));
        const bool ranges = fs_lock_table_conflict(&t, &other, 0) == NULL;
        EXPECT_INT(fcntl(owners[other.owner], F_OFD_SETLK, &k),
                   ranges ? 0 : -1);
        if (ranges) {
            fs_lock_table_set(&t, &other);
        }
        const bool unlocks = prng_chance(&p, 1, 3);
        const int how = unlocks ? LOCK_UN : l.exclusive ? LOCK_EX : LOCK_SH;
        const int got = flock(owners[l.owner], how | LOCK_NB);
        if (unlocks || fs_lock_table_gives_up(&t, &l, true)) {
            fs_lock_table_clear(&t, &l);
        }
        if (!unlocks) {
            const bool free = fs_lock_table_conflict(&t, &l, 0) == NULL;
            EXPECT_INT(got, free ? 0 : -1);
            if (free) {
                fs_lock_table_set(&t, &l);
            }
        }
    }
    close_owners();
    fs_lock_table_fini(&t);
}

TEST(lock_table, releases_and_downgrades_are_detected)
{
    struct fs_lock_table t = {.count = 0};
    struct fs_lock l = {
        .kind = FS_LOCK_RANGE, .exclusive = true, .start = 10, .end = 19};
    fs_lock_table_set(&t, &l);
    EXPECT(!fs_lock_table_gives_up(&t, &l, false));
    EXPECT(fs_lock_table_gives_up(&t, &l, true));
    l.exclusive = false;
    EXPECT(fs_lock_table_gives_up(&t, &l, false)); /* others may read */
    l.start = l.end = 20;
    EXPECT(!fs_lock_table_gives_up(&t, &l, true));
    l.end = 9;
    l.start = 0;
    fs_lock_table_set(&t, &l);
    EXPECT_INT(t.count, 2);
    fs_lock_table_drop_handle(&t, 1);
    EXPECT_INT(t.count, 2);
    fs_lock_table_drop_handle(&t, 0);
    EXPECT_INT(t.count, 0);
    fs_lock_table_fini(&t);
}

/* A lock record survives encoding and decoding, and invalid ones do no harm. */
TEST(lock_record, is_read_as_it_was_written)
{
    struct fs_lock_record r = {
        .all = true, .member = 0xabc, .name = bytes_of("/a\nhas x")};
    const struct fs_lock has = {.kind = FS_LOCK_RANGE,
                                .exclusive = true,
                                .owner = UINT64_MAX,
                                .start = 5,
                                .end = FS_LOCK_END,
                                .pid = 7};
    const struct fs_lock waits = {.end = FS_LOCK_END, .arrival = 99};
    struct buf text = {.size = 0};
    struct buf key = {.size = 0};
    uint64_t file;
    uint64_t session;
    fs_lock_table_add(&r.held, &has);
    fs_lock_table_add(&r.waits, &waits);
    fs_lock_record_write(&r, &text);
    struct fs_lock_record got = {.all = false};
    fs_lock_record_read(buf_bytes(&text), &got);
    EXPECT(got.all && got.member == r.member);
    EXPECT_BYTES(got.name, r.name);
    EXPECT_INT(got.held.count, 1);
    const struct fs_lock *l = &got.held.locks[0];
    EXPECT(l->kind == has.kind && l->exclusive && l->owner == has.owner);
    EXPECT(l->start == has.start && l->end == has.end && l->pid == has.pid);
    EXPECT_INT(l->opener | l->mount | l->handle | l->arrival | l->token, 0);
    EXPECT_INT(got.waits.count, 1);
    EXPECT_INT(got.waits.locks[0].arrival, 99);

    struct prng p;
    prng_init(&p, test_seed());
    for (size_t i = 0; i < 20000; i++) {
        struct fs_lock_record any = {.all = false};
        const size_t at = prng_below(&p, text.size);
        const uint8_t was = text.data[at];
        text.data[at] = (uint8_t)prng_next(&p);
        const size_t size = prng_below(&p, text.size + 1);
        fs_lock_record_read((struct bytes){text.data, size}, &any);
        for (size_t j = 0; j < any.held.count; j++) {
            EXPECT(any.held.locks[j].start <= any.held.locks[j].end);
        }
        text.data[at] = was;
        fs_lock_table_fini(&any.held);
        fs_lock_table_fini(&any.waits);
    }

    fs_lock_key(0x12, 0xfedcba9876543210, &key);
    EXPECT(fs_lock_key_parse(buf_bytes(&key), &file, &session));
    EXPECT(file == 0x12 && session == 0xfedcba9876543210);
    key.data[key.size - 1] = 'x';
    EXPECT(!fs_lock_key_parse(buf_bytes(&key), &file, &session));
    buf_fini(&key);
    buf_fini(&text);
    fs_lock_table_fini(&r.held);
    fs_lock_table_fini(&r.waits);
    fs_lock_table_fini(&got.held);
    fs_lock_table_fini(&got.waits);
}
