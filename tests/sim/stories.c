/* A story is a scenario in which a few programs on random mounts make their
 * calls one after another, so that each call has one right result whatever
 * faults occur. Stories test behaviour that spans several calls: locks,
 * directories, open descriptors and child processes. They expect what
 * docs/internals/GUARANTEES.md promises. Each story has its own file names,
 * except for the shared counters and one shared directory. */

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "lib/base/fiber.h"
#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "tests/sim/internal.h"
#include "tests/sim/program.h"

#define STORIES_MAX  4
#define CAST_MAX     5
#define FILES_MAX    4
#define COUNTERS     2 /* one for flock(2), one for fcntl(2) */
#define KEPT_MAX     4096
#define CATCH_UP_MAX 200 /* polls of a mount that is behind */
#define PATH_SIZE    64
#define NUMBER_FIRST (UINT64_C(1) << 40) /* clients use smaller values */

struct story {
    struct stories *all;
    struct event first;
    struct fiber *fiber;
    uint32_t number;
    const char *title;
    char place[16]; /* the story's directory */
    bool troubled;
    struct program *cast[CAST_MAX];
    size_t cast_count;
};

struct stories {
    struct sim *sim;
    struct prng prng; /* separate from the simulator's */
    struct programs *programs;
    struct available *available;
    uint64_t told, numbers;
    uint64_t counted[COUNTERS]; /* acknowledged increments */
    uint64_t kept[KEPT_MAX];    /* the values that those increments wrote */
    size_t kept_count;
    uint64_t left[KEPT_MAX]; /* the values of files that are never unlinked */
    size_t left_count;
    struct story list[STORIES_MAX];
};

static uint64_t below(struct story *t, uint64_t end)
{
    return prng_below(&t->all->prng, end);
}

/* Returns a new value that is not a line of text, so that a partial write of it
 * is never published. */
static uint64_t new_number(struct story *t)
{
    return NUMBER_FIRST + (++t->all->numbers << 4) + 1;
}

static void path_of(char *ret, const char *directory, char kind, size_t number)
{
    must(snprintf(ret, PATH_SIZE, "%s/%c%zu", directory, kind, number) <
         PATH_SIZE);
}

/* --- checks --- */

static void fail(struct story *t, const char *what, const char *answer)
{
    sim_fail(t->all->sim, "story %s (%s): %s: %s", t->place, t->title, what,
             answer);
}

/* A cluster with faults may return these errors. The call's outcome is then
 * unknown, and the story ends. */
static bool is_trouble(int error)
{
    return error == ETIMEDOUT || error == EROFS || error == ENOTCONN ||
           error == EAGAIN || error == ENOSPC;
}

static bool succeeded(struct story *t, const char *what, int result)
{
    if (result < 0 && !is_trouble(-result)) {
        fail(t, what, strerror(-result));
    }
    t->troubled |= result < 0;
    return result >= 0;
}

static struct program *enters(struct story *t, bool linearizable)
{
    must(t->cast_count < CAST_MAX);
    struct program *p = program_begin(t->all->programs, linearizable);
    t->cast[t->cast_count++] = p;
    return p;
}

static struct program *forks(struct story *t, struct program *parent)
{
    must(t->cast_count < CAST_MAX);
    struct program *p = program_fork(parent);
    t->cast[t->cast_count++] = p;
    return p;
}

static int exits(struct story *t, struct program *p, bool killed)
{
    size_t i = 0;
    while (t->cast[i] != p) {
        i++;
    }
    t->cast[i] = t->cast[--t->cast_count];
    return program_exit(p, killed);
}

/* Checks that the name exists or not, as `there` says. A serializable mount may
 * be behind, so it is polled. */
static bool sees(struct story *t, struct program *p, const char *path,
                 bool there)
{
    const struct sim *s = t->all->sim;
    const bool is_well = s->healed && s->now_ns > s->healed_ns + 4000 * MS;
    for (int i = 0; i < CATCH_UP_MAX; i++) {
        const int error = -program_stat(p, path);
        if ((error == 0 && there) || (error == ENOENT && !there)) {
            return true;
        }
        if (error != 0 && error != ENOENT) {
            return succeeded(t, "looks a name up", -error);
        }
        if (program_is_linearizable(p)) {
            fail(t, path, there ? "not there" : "still there");
            return false;
        }
        program_sleep(p, 20 * MS);
    }
    if (is_well && program_is_there(p)) {
        fail(t, path, "a mount stays behind, and all is well");
    }
    return false;
}

static bool writes(struct story *t, struct program *p, const char *path,
                   int flags, uint64_t number)
{
    uint8_t value[VALUE_SIZE_MAX];
    const int fd = program_open(p, path, O_WRONLY | flags);
    return succeeded(t, "opens to write", fd) &&
           succeeded(t, "writes",
                     program_write(p, fd, value_of(number, value))) &&
           succeeded(t, "closes what it wrote", program_close(p, fd));
}

/* Reads the file from its beginning to its end, in chunks of random size. */
static bool reads_on(struct story *t, struct program *p, int fd, uint64_t *ret)
{
    uint8_t value[4 * VALUE_SIZE_MAX];
    size_t size = 0;
    int got;
    program_seek(p, fd, 0);
    do {
        must(size + VALUE_SIZE_MAX <= sizeof value);
        got = program_read(p, fd, value + size, 1 + below(t, VALUE_SIZE_MAX));
        if (!succeeded(t, "reads", got)) {
            return false;
        }
        size += (size_t)got;
    } while (got > 0);
    *ret = value_number((struct bytes){value, size});
    return true;
}

/* Sets *ret to 0 if the file does not exist. */
static bool reads(struct story *t, struct program *p, const char *path,
                  uint64_t *ret)
{
    const int fd = program_open(p, path, O_RDONLY);
    *ret = 0;
    return fd == -ENOENT ||
           (succeeded(t, "opens to read", fd) && reads_on(t, p, fd, ret) &&
            succeeded(t, "closes what it read", program_close(p, fd)));
}

/* Checks that the file has the value `number`. A serializable mount may still
 * show `was`. */
static bool is_there(struct story *t, struct program *p, const char *path,
                     uint64_t number, uint64_t was)
{
    uint64_t got;
    char text[128];
    if (!reads(t, p, path, &got)) {
        return false;
    }
    if (got == number || (!program_is_linearizable(p) && got == was)) {
        return true;
    }
    (void)snprintf(text, sizeof text, "has %llx, not %llx (before: %llx)",
                   (unsigned long long)got, (unsigned long long)number,
                   (unsigned long long)was);
    fail(t, path, text);
    return false;
}

/* --- the stories --- */

/* A renamed directory has the same files on every mount, and a program that has
 * one of them open can keep writing to it. */
static void moves_a_directory(struct story *t)
{
    char from[PATH_SIZE], to[PATH_SIZE], path[PATH_SIZE], names[256];
    uint64_t numbers[FILES_MAX] = {0};
    uint8_t value[VALUE_SIZE_MAX];
    struct program *maker = enters(t, true);
    struct program *mover = enters(t, false);
    const size_t count = 1 + below(t, FILES_MAX);
    path_of(from, t->place, 'a', 0);
    path_of(to, t->place, 'b', 0);
    if (!succeeded(t, "makes a directory", program_mkdir(maker, from))) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        numbers[i] = new_number(t);
        path_of(path, from, 'f', i);
        if (!writes(t, maker, path, O_CREAT, numbers[i])) {
            return;
        }
    }
    path_of(path, from, 'f', 0);
    const int file = program_open(maker, path, O_WRONLY);
    const int directory = program_open(maker, from, O_RDONLY | O_DIRECTORY);
    if (!succeeded(t, "opens a file", file) ||
        !succeeded(t, "opens a directory", directory) ||
        !sees(t, mover, path, true) ||
        !succeeded(t, "renames a directory", program_rename(mover, from, to))) {
        return;
    }
    const uint64_t before = numbers[0];
    numbers[0] = new_number(t);
    struct program *reader = enters(t, false);
    if (!succeeded(t, "empties a file whose directory was renamed",
                   program_truncate(maker, file, 0)) ||
        !succeeded(t, "writes to a file whose directory was renamed",
                   program_write(maker, file, value_of(numbers[0], value))) ||
        !succeeded(t, "closes a file whose directory was renamed",
                   program_close(maker, file)) ||
        !sees(t, reader, to, true) || !sees(t, reader, from, false)) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        path_of(path, to, 'f', i);
        if (!is_there(t, reader, path, numbers[i], i == 0 ? before : 0)) {
            return;
        }
    }
    int listed = program_list(maker, directory, names, sizeof names);
    if (!succeeded(t, "lists a directory that was renamed", listed)) {
        return;
    }
    if ((size_t)listed != count) {
        fail(t, "a directory that was renamed lists", names);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        path_of(path, to, 'f', i);
        if (!sees(t, mover, path, true) ||
            !succeeded(t, "unlinks a file", program_unlink(mover, path))) {
            return;
        }
    }
    if (!succeeded(t, "removes a directory", program_rmdir(mover, to)) ||
        !sees(t, maker, to, false)) {
        return;
    }
    listed = program_list(maker, directory, names, sizeof names);
    if (succeeded(t, "lists a directory that was removed", listed) &&
        listed != 0) {
        fail(t, "a directory that was removed lists", names);
    }
}

/* A child inherits a descriptor. The writes of both processes form one value,
 * which others see only after the last close. */
static void leaves_it_to_a_child(struct story *t)
{
    char path[PATH_SIZE];
    uint8_t value[VALUE_SIZE_MAX];
    struct program *other = enters(t, true);
    struct program *parent = enters(t, true);
    uint64_t before = 0;
    const uint64_t number = new_number(t);
    path_of(path, t->place, 'c', 0);
    if (below(t, 2) == 0) {
        before = new_number(t);
        if (!writes(t, other, path, O_CREAT, before)) {
            return;
        }
    }
    const int fd = program_open(parent, path, O_WRONLY | O_CREAT | O_TRUNC);
    if (!succeeded(t, "opens to write", fd)) {
        return;
    }
    const struct bytes whole = value_of(number, value);
    const struct bytes first = {whole.data, below(t, whole.size)};
    if (first.size > 0 &&
        !succeeded(t, "writes a part", program_write(parent, fd, first))) {
        return;
    }
    struct program *child = forks(t, parent);
    struct program *last = below(t, 3) > 0 ? child : parent;
    struct program *gone = last == child ? parent : child;
    if (!succeeded(t, "closes a copy",
                   below(t, 2) == 0 ? program_close(gone, fd)
                                    : exits(t, gone, below(t, 2) == 0))) {
        return;
    }
    uint64_t got;
    if (!reads(t, other, path, &got)) {
        return;
    }
    /* A file that is being created may already be visible, but empty. */
    if (got != before && !(before == 0 && got == VALUE_EMPTY)) {
        fail(t, path, "a part is there before the last close");
        return;
    }
    if (succeeded(t, "writes the rest",
                  program_write(last, fd, bytes_after(whole, first.size))) &&
        succeeded(t, "closes the last copy",
                  below(t, 2) == 0 ? program_close(last, fd)
                                   : exits(t, last, false))) {
        struct program *reader = enters(t, false);
        (void)(sees(t, reader, path, true) &&
               is_there(t, reader, path, number, before));
    }
}

/* A writer that is killed while it rewrites a file leaves the old value. */
static void is_killed(struct story *t)
{
    char path[PATH_SIZE];
    uint8_t value[VALUE_SIZE_MAX];
    struct program *writer = enters(t, true);
    const uint64_t before = new_number(t);
    path_of(path, t->place, 'k', 0);
    if (!writes(t, writer, path, O_CREAT, before)) {
        return;
    }
    const int fd = program_open(writer, path, O_WRONLY | O_TRUNC);
    if (succeeded(t, "opens to write", fd) &&
        succeeded(t, "writes a part",
                  program_write(writer, fd,
                                (struct bytes){
                                    value_of(new_number(t), value).data, 7}))) {
        (void)exits(t, writer, true);
        (void)is_there(t, enters(t, true), path, before, before);
    }
}

/* An open descriptor shows one value per pass, and the newest after a rewind.
 * It does not show a file that was renamed over its own. */
static void keeps_reading(struct story *t)
{
    char path[PATH_SIZE], other[PATH_SIZE];
    struct program *writer = enters(t, true);
    struct program *reader = enters(t, true);
    uint64_t newest = new_number(t), got;
    path_of(path, t->place, 'r', 0);
    path_of(other, t->place, 'r', 1);
    if (!writes(t, writer, path, O_CREAT, newest)) {
        return;
    }
    const int fd = program_open(reader, path, O_RDONLY);
    if (!succeeded(t, "opens to read", fd)) {
        return;
    }
    for (uint64_t left = 1 + below(t, 4); left > 0; left--) {
        if (!reads_on(t, reader, fd, &got)) {
            return;
        }
        if (got != newest) {
            fail(t, path, "an open file that is read anew shows another value");
            return;
        }
        const uint64_t next = new_number(t);
        if (below(t, 4) > 0) {
            if (!writes(t, writer, path, O_TRUNC, next)) {
                return;
            }
            newest = next;
        } else if (!writes(t, writer, other, O_CREAT, next) ||
                   !succeeded(t, "renames over a file",
                              program_rename(writer, other, path)) ||
                   !is_there(t, reader, path, next, next)) {
            return;
        } else {
            if (!reads_on(t, reader, fd, &got)) {
                return;
            }
            if (got != newest) {
                fail(t, path, "what was renamed over a file shows in it");
            }
            return;
        }
    }
}

static const char *const counters[COUNTERS] = {"tree/by-flock",
                                               "tree/by-fcntl"};

/* A counter's value is in the upper 32 bits; the lower ones identify the
 * write. */
static uint64_t step_of(uint64_t number)
{
    return number == VALUE_EMPTY ? 0 : number >> 32;
}

/* Increments the counter, in the lock holder or in a child of it. */
static bool counts_one(struct story *t, struct program *p, int fd,
                       uint64_t least, uint64_t *ret)
{
    uint8_t value[VALUE_SIZE_MAX];
    uint64_t number;
    if (!reads_on(t, p, fd, &number)) {
        return false;
    }
    if (step_of(number) < least) {
        fail(t, "a lock was granted, and steps are missing", "");
        return false;
    }
    *ret = ((step_of(number) + 1) << 32) + (++t->all->numbers << 4) + 1;
    struct program *by = below(t, 3) == 0 ? forks(t, p) : p;
    program_seek(by, fd, 0);
    return succeeded(t, "empties a counter", program_truncate(by, fd, 0)) &&
           succeeded(t, "writes a counter",
                     program_write(by, fd, value_of(*ret, value))) &&
           (by == p || succeeded(t, "leaves a counter", exits(t, by, false)));
}

/* A locked counter loses no increment, whichever mounts lock it. */
static void counts(struct story *t)
{
    const size_t which = below(t, COUNTERS);
    const enum lock_kind kind = which == 0         ? LOCK_FLOCK
                                : below(t, 2) == 0 ? LOCK_FCNTL
                                                   : LOCK_OFD;
    struct program *p = enters(t, false);
    if (!sees(t, p, "tree", true)) {
        return;
    }
    const int fd = program_open(p, counters[which], O_RDWR | O_CREAT);
    if (!succeeded(t, "opens a counter", fd)) {
        return;
    }
    for (uint64_t left = 1 + below(t, 4); left > 0; left--) {
        const uint64_t least = t->all->counted[which];
        static const int64_t timeouts[] = {0, 5 * MS, 200 * MS, 3600000 * MS};
        const int64_t waits_ns = timeouts[below(t, count_of(timeouts))];
        uint64_t number;
        const int error = -program_lock(p, fd, kind, true, waits_ns);
        if (error == (waits_ns > 0 ? EINTR : EAGAIN)) {
            continue;
        }
        if (!succeeded(t, "locks", -error) ||
            !counts_one(t, p, fd, least, &number) ||
            !succeeded(t, "unlocks",
                       left == 1 && below(t, 2) == 0 /* exiting unlocks too */
                           ? exits(t, p, false)
                           : program_unlock(p, fd, kind))) {
            return;
        }
        if (step_of(number) > t->all->counted[which]) {
            t->all->counted[which] = step_of(number);
        }
        must(t->all->kept_count < KEPT_MAX);
        t->all->kept[t->all->kept_count++] = number;
    }
}

/* Returns true if a program on another member has got the lock, and has
 * incremented the counter. */
static bool replaces_holder(struct story *t, const struct member *cut,
                            const char *path)
{
    uint64_t number;
    struct program *p = enters(t, false);
    while (program_member(p) == cut) {
        (void)exits(t, p, false);
        p = enters(t, false);
    }
    const int fd = sees(t, p, path, true) ? program_open(p, path, O_RDWR) : -1;
    const bool has_lock =
        fd >= 0 && program_lock(p, fd, LOCK_FLOCK, true, 5000 * MS) == 0;
    if (has_lock) {
        (void)counts_one(t, p, fd, 0, &number);
    }
    (void)exits(t, p, false);
    program_sleep(t->cast[t->cast_count - 1], 4000 * MS); /* for a compaction */
    return has_lock;
}

/* A holder is cut off until its lock has expired. It may continue only if
 * nobody has had the lock meanwhile (fs-L13). A simulated program cannot be
 * paused, so it sleeps, sometimes with unpublished writes. */
static void outlasts_an_expiry(struct story *t)
{
    struct sim *s = t->all->sim;
    uint8_t value[VALUE_SIZE_MAX];
    uint64_t number;
    const char *path = counters[0];
    struct program *p = enters(t, true);
    const struct member *m = program_member(p);
    const int fd = program_open(p, path, O_RDWR | O_CREAT);
    if (s->now_ns + 30000 * MS > s->options.faults_ms * MS ||
        !succeeded(t, "opens a counter", fd) ||
        program_sync(p, fd) != 0 || /* a former holder's save may have failed */
        !succeeded(t, "locks",
                   program_lock(p, fd, LOCK_FLOCK, true, 20000 * MS)) ||
        !reads_on(t, p, fd, &number)) {
        program_sleep(p, 1000 * MS);
        return;
    }
    const struct bytes next = value_of(
        ((step_of(number) + 1) << 32) + (++t->all->numbers << 4) + 1, value);
    const bool writes_early = below(t, 2) == 0;
    program_seek(p, fd, 0);
    if (writes_early &&
        (program_truncate(p, fd, 0) != 0 || program_write(p, fd, next) < 0)) {
        return;
    }
    network_isolate(s, m);
    program_sleep(p, 19000 * MS);
    const bool is_replaced = below(t, 2) == 0 && replaces_holder(t, m, path);
    network_heal(s);
    program_sleep(p, (int64_t)below(t, 5000) * MS);
    const bool has_written =
        (writes_early || (program_truncate(p, fd, 0) == 0 &&
                          program_write(p, fd, next) >= 0)) &&
        program_sync(p, fd) == 0;
    if (has_written && is_replaced && !writes_early) {
        fail(t, path, "a holder that was replaced has written");
    }
    s->report->reclaims += has_written && !writes_early;
    s->report->replacements += is_replaced;
    program_sleep(p, 3000 * MS);
}

/* Several stories create, fill, rename and remove the same directory. Every
 * file that was closed must survive, wherever its directory has moved. */
static void meets_others(struct story *t)
{
    static const char place[] = "tree/meeting";
    char path[PATH_SIZE];
    struct program *p = enters(t, false);
    if (!sees(t, p, t->place, true)) {
        return;
    }
    const uint64_t what = below(t, 5);
    int result;
    if (what == 0) {
        path_of(path, t->place, 'm', 0);
        result = program_rename(p, place, path);
    } else if (what == 1) {
        result = program_rmdir(p, place);
    } else {
        result = program_mkdir(p, place);
    }
    if (result == -ENOENT || result == -ENOTEMPTY || result == -EEXIST) {
        result = 0;
    }
    if (!succeeded(t, "makes, renames or removes a directory of many",
                   result) ||
        what < 2) {
        return;
    }
    uint8_t value[VALUE_SIZE_MAX];
    const uint64_t number = new_number(t);
    path_of(path, place, 'p', t->all->numbers);
    const int fd = program_open(p, path, O_WRONLY | O_CREAT);
    if (fd == -ENOENT || !succeeded(t, "opens a file among many", fd) ||
        !succeeded(t, "writes to a file among many",
                   program_write(p, fd, value_of(number, value)))) {
        return;
    }
    result = program_close(p, fd);
    if (result != -ENOENT && succeeded(t, "closes a file among many", result)) {
        must(t->all->left_count < KEPT_MAX);
        t->all->left[t->all->left_count++] = number;
    }
}

/* Large enough for kv_patch_find() to keep bytes on both sides of a change. */
#define EDITED_SIZE     1200
#define EDITED_SIZE_MAX 2048
#define EDITS           6
#define EDIT_SIZE_MAX   20

struct edited {
    uint8_t data[EDITED_SIZE_MAX];
    size_t size;
};

static bool writes_at(struct story *t, struct program *p, int fd,
                      struct edited *file, size_t at, size_t size)
{
    must(at + size <= sizeof file->data);
    for (size_t i = at; i < at + size; i++) {
        file->data[i] = (uint8_t)(0x80 | below(t, 0x80));
    }
    file->size = at + size > file->size ? at + size : file->size;
    program_seek(p, fd, at);
    return succeeded(
        t, "edits",
        program_write(p, fd, (struct bytes){file->data + at, size}));
}

/* Changes a few bytes, sometimes after a truncation or beyond the end. */
static bool edits_once(struct story *t, struct program *p, int fd,
                       struct edited *file)
{
    if (below(t, 4) == 0) {
        const size_t cut = below(t, EDIT_SIZE_MAX);
        file->size -= cut;
        memset(file->data + file->size, 0, cut);
        if (!succeeded(t, "truncates", program_truncate(p, fd, file->size))) {
            return false;
        }
    }
    const size_t at = below(t, file->size + EDIT_SIZE_MAX);
    return writes_at(t, p, fd, file, at, 1 + below(t, EDIT_SIZE_MAX));
}

static bool shows(struct story *t, struct program *p, const char *path,
                  const struct edited *file)
{
    uint8_t got[EDITED_SIZE_MAX];
    const int fd = program_open(p, path, O_RDONLY);
    const int size = fd < 0 ? fd : program_read(p, fd, got, sizeof got);
    if (!succeeded(t, "reads an edited file", size)) {
        return false;
    }
    if (!bytes_equal((struct bytes){got, (size_t)size},
                     (struct bytes){file->data, file->size})) {
        fail(t, path, "does not have the bytes that were written");
        return false;
    }
    t->all->sim->report->edits++;
    return succeeded(t, "closes what it read", program_close(p, fd));
}

/* Two programs take turns to edit a file, whose versions are then patches. Both
 * open it first, so the second one publishes over a value that it has not seen.
 */
static void edits(struct story *t)
{
    char path[PATH_SIZE];
    struct edited file = {.size = 0};
    struct program *first = enters(t, true), *second = enters(t, true);
    path_of(path, t->place, 'e', 0);
    int fd = program_open(first, path, O_WRONLY | O_CREAT);
    bool ok = succeeded(t, "opens to write", fd) &&
              writes_at(t, first, fd, &file, 0, EDITED_SIZE) &&
              succeeded(t, "closes what it wrote", program_close(first, fd));
    for (int i = 0; ok && i < EDITS; i++) {
        const int late =
            program_open(second, path, below(t, 2) == 0 ? O_WRONLY : O_RDWR);
        fd = late < 0 ? late
                      : program_open(first, path,
                                     below(t, 2) == 0 ? O_WRONLY : O_RDWR);
        ok = succeeded(t, "opens to edit", fd) &&
             edits_once(t, first, fd, &file) &&
             edits_once(t, first, fd, &file) &&
             succeeded(t, "closes what it edited", program_close(first, fd)) &&
             writes_at(t, second, late, &file, below(t, file.size), 1) &&
             succeeded(t, "closes what it edited",
                       program_close(second, late)) &&
             shows(t, first, path, &file);
    }
}

/* --- the run --- */

static void tell(struct story *t)
{
    static const struct {
        const char *title;
        void (*tell)(struct story *t);
    } all[] = {{"moves a directory", moves_a_directory},
               {"leaves it to a child", leaves_it_to_a_child},
               {"is killed", is_killed},
               {"keeps reading", keeps_reading},
               {"meets others", meets_others},
               {"meets others", meets_others},
               {"counts", counts},
               {"counts", counts},
               {"edits", edits},
               {"edits", edits}};
    const size_t which =
        below(t, count_of(all) - (t->all->sim->options.edits ? 0 : 2));
    struct program *first = enters(t, true);
    (void)snprintf(t->place, sizeof t->place, "tree/%llu",
                   (unsigned long long)++t->all->told);
    const bool expires = t->all->sim->options.expiries;
    t->title = expires ? "outlasts an expiry" : all[which].title;
    t->troubled = false;
    const int made = program_mkdir(first, "tree");
    if ((made == -EEXIST || succeeded(t, "makes a directory", made)) &&
        succeeded(t, "makes a directory", program_mkdir(first, t->place))) {
        (expires ? outlasts_an_expiry : all[which].tell)(t);
    }
    t->all->sim->report->stories += !t->troubled;
    while (t->cast_count > 0) {
        (void)program_exit(t->cast[--t->cast_count], false);
    }
}

static void live(void *arg)
{
    struct story *t = arg;
    for (;;) {
        if (t->all->sim->healed_for_good || sim_failed(t->all->sim)) {
            fiber_wait(); /* forever */
        }
        tell(t);
    }
}

static void begin(struct sim *s, struct event *e)
{
    (void)s;
    fiber_go(container_of(e, struct story, first)->fiber);
}

void stories_begin(struct sim *s)
{
    must(s->options.stories <= STORIES_MAX);
    if (s->options.stories == 0) {
        return;
    }
    struct stories *all = xcalloc(1, sizeof *all);
    all->sim = s;
    all->programs = programs_new(s);
    all->available = available_new(s, all->programs);
    prng_init(&all->prng, hash_u64(s->options.seed ^ 0x73746f72));
    s->stories = all;
    for (uint32_t i = 0; i < s->options.stories; i++) {
        struct story *t = &all->list[i];
        t->all = all;
        t->number = i;
        t->fiber = fiber_new(live, t);
        sim_at(s, &t->first, (int64_t)prng_below(&all->prng, 2000 * MS), begin);
    }
}

void stories_fini(struct sim *s)
{
    struct stories *all = s->stories;
    for (uint32_t i = 0; all != NULL && i < s->options.stories; i++) {
        heap_remove(&s->events, &all->list[i].first.at);
        fiber_free(all->list[i].fiber);
    }
    if (all != NULL) {
        available_free(all->available);
        programs_free(all->programs);
    }
    s->stories = NULL;
    free(all);
}

void stories_forget(struct sim *s, const struct member *m)
{
    if (s->stories != NULL) {
        programs_forget(s->stories->programs, m);
    }
}

bool stories_draw_serializable(struct sim *s)
{
    return s->stories != NULL && prng_chance(&s->stories->prng, 1, 2);
}

/* Every change of a counter must increment it by one. */
static void check_counter(struct sim *s, const char *path)
{
    char key[PATH_SIZE];
    uint64_t last = VALUE_EMPTY;
    (void)snprintf(key, sizeof key, "/%s", path);
    const uint64_t name = hash_bytes(bytes_of(key), 1);
    for (size_t i = 0; i < s->all.count; i++) {
        const struct change *c = &s->all.list[i];
        if (c->name != name || c->value == last) {
            continue;
        }
        if (c->value == 0 || step_of(c->value) != step_of(last) + 1) {
            sim_fail(s,
                     "at revision %lld the counter %s went from step %llu to "
                     "%llu",
                     (long long)c->revision, path,
                     (unsigned long long)step_of(last),
                     (unsigned long long)step_of(c->value));
            return;
        }
        last = c->value;
    }
}

static int by_number(const void *a, const void *b)
{
    const uint64_t x = *(const uint64_t *)a;
    const uint64_t y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

/* Checks that the files in `left` still exist at the end. */
static void check_left(struct sim *s)
{
    const struct stories *all = s->stories;
    struct store_results *results = store_results_new();
    const struct kv_range_spec spec = {
        .keys = {.key = bytes_of("/tree/"), .end = bytes_of("/tree0")}};
    struct kv_range_result found;
    struct fault fault;
    must(store_range(sim_any_up(s)->store, &spec, results, &found, &fault) ==
         ST_OK);
    uint64_t *there = xcalloc(found.items_count + 1, sizeof *there);
    for (size_t i = 0; i < found.items_count; i++) {
        there[i] = value_number(found.items[i].value);
    }
    qsort(there, found.items_count, sizeof *there, by_number);
    for (size_t i = 0; i < all->left_count; i++) {
        if (bsearch(&all->left[i], there, found.items_count, sizeof *there,
                    by_number) == NULL) {
            sim_fail(s,
                     "a file with %llx was closed, and went with a directory",
                     (unsigned long long)all->left[i]);
        }
    }
    free(there);
    store_results_free(results);
}

void stories_check(struct sim *s)
{
    const struct stories *all = s->stories;
    if (all == NULL || sim_failed(s)) {
        return;
    }
    programs_check_end(all->programs);
    check_left(s);
    for (size_t i = 0; i < COUNTERS; i++) {
        check_counter(s, counters[i]);
    }
    for (size_t i = 0; i < all->kept_count; i++) {
        if (changes_find(&s->all, KEYS, all->kept[i]) == NULL) {
            sim_fail(s, "a counter's step %llu was acknowledged, and is lost",
                     (unsigned long long)step_of(all->kept[i]));
        }
    }
}
