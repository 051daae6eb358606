#include "cmd/server/unsaved.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/common/state_dir.h"
#include "lib/base/clock.h"
#include "lib/base/disk.h"
#include "lib/base/file.h"
#include "lib/base/log.h"
#include "lib/base/text.h"

#define PARTIAL        STATE_UNSAVED "/partial"
#define PARTIAL_KEPT_S (INT64_C(7) * 86400)
#define EXPIRE_NS      (3600 * SECOND_NS)
#define PATH_TAIL_MAX  180 /* bytes of the path in a copy's name */
#define MIB            (UINT64_C(1) << 20)
/* A member's WAL may need the rest of the disk. */
#define RESERVE_BYTES (256 * MIB)
/* Bounds the memory while the disk stalls. One copy may be of any size. */
#define QUEUED_BYTES_MAX (256 * MIB)

struct limits {
    const char *directory;
    size_t count;
    uint64_t bytes;
};
static const struct limits whole = {STATE_UNSAVED, 10000, 4096 * MIB};
static const struct limits partial = {PARTIAL, 100, 256 * MIB};

struct copy {
    struct state_job job;
    struct fs_unsaved what; /* its path includes the mount point */
    char name[NAME_MAX + 1];
};

static atomic_size_t queued_bytes;

/* --- on the state directory's thread --- */

struct usage {
    size_t count;
    uint64_t bytes;
    char oldest[NAME_MAX + 1];
};

/* Also removes the files that were written before `expiry_s`. */
static struct usage measure(int directory, int64_t expiry_s)
{
    struct usage u = {.count = 0};
    struct dirent **all;
    const int count = scandirat(directory, ".", &all, NULL, alphasort);
    for (int i = 0; i < count; i++) {
        const char *name = all[i]->d_name;
        struct stat file;
        const bool is_file =
            fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) == 0 &&
            S_ISREG(file.st_mode);
        if (is_file && file.st_mtime < expiry_s) {
            (void)unlinkat(directory, name, 0);
        } else if (is_file) {
            u.bytes += (uint64_t)file.st_size;
            if (u.count++ == 0) {
                (void)snprintf(u.oldest, sizeof u.oldest, "%s", name);
            }
        }
        free(all[i]);
    }
    if (count >= 0) {
        free((void *)all);
    }
    return u;
}

/* Returns why the copy does not fit, or NULL. Only a partial copy displaces
 * others. */
static const char *make_room(int directory, const struct limits *max,
                             uint64_t size)
{
    uint64_t free_bytes;
    if (size > max->bytes) {
        return "it is too large";
    }
    for (struct usage u = measure(directory, INT64_MIN);
         u.count >= max->count || u.bytes + size > max->bytes;
         u = measure(directory, INT64_MIN)) {
        if (max != &partial || unlinkat(directory, u.oldest, 0) != 0) {
            return "the directory is full: delete earlier copies";
        }
    }
    return disk_free_bytes(directory, &free_bytes) &&
                   free_bytes < size + RESERVE_BYTES
               ? "the disk would have less than 256 MiB free"
               : NULL;
}

/* Returns -1 with errno set on failure. */
static int open_inner(int state, const char *name)
{
    if (mkdirat(state, STATE_UNSAVED, 0700) == 0) {
        (void)fsync(state);
    }
    (void)mkdirat(state, name, 0700);
    return openat(state, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

/* A copy gets its name only when it is complete. Returns 0 or an errno. */
static int write_file(int directory, const struct copy *c)
{
    char hidden[sizeof c->name + 1];
    (void)snprintf(hidden, sizeof hidden, ".%s", c->name);
    const int fd = openat(directory, hidden,
                          O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return errno;
    }
    int error = file_write_all(fd, buf_bytes(&c->what.data));
    if (error == 0 && (fsync(fd) != 0 ||
                       renameat(directory, hidden, directory, c->name) != 0 ||
                       fsync(directory) != 0)) {
        error = errno;
    }
    (void)close(fd);
    (void)unlinkat(directory, hidden, 0);
    return error;
}

static void end_copy(struct copy *c, const char *failure)
{
    const char *in = c->what.is_partial ? PARTIAL : STATE_UNSAVED;
    if (failure != NULL) {
        log_warn("cannot keep the unsaved data of '%s' in '%s/%s': %s",
                 buf_text(&c->what.path), state_dir_path(), in, failure);
    } else {
        log_warn("kept the %s of '%s' in '%s/%s/%s'",
                 c->what.is_partial  ? "incomplete new contents"
                 : c->what.is_append ? "unsaved append"
                                     : "unsaved contents",
                 buf_text(&c->what.path), state_dir_path(), in, c->name);
    }
    queued_bytes -= c->what.data.size;
    buf_fini(&c->what.path);
    buf_fini(&c->what.data);
    free(c);
}

static void write_copy(struct state_job *job, int state)
{
    struct copy *c = container_of(job, struct copy, job);
    const struct limits *max = c->what.is_partial ? &partial : &whole;
    const int directory = state >= 0 ? open_inner(state, max->directory) : -1;
    if (directory < 0) {
        end_copy(c, strerror(errno));
        return;
    }
    const char *failure = make_room(directory, max, c->what.data.size);
    const int error = failure == NULL ? write_file(directory, c) : 0;
    (void)close(directory);
    end_copy(c, error != 0 ? strerror(error) : failure);
}

static void expire(struct state_job *job, int state)
{
    const int directory =
        openat(state, PARTIAL, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (directory >= 0) {
        (void)measure(directory, clock_unix_s() - PARTIAL_KEPT_S);
        (void)close(directory);
    }
    free(job);
}

/* --- on the event loop --- */

/* The name needs no quotes in a shell. A long path loses its beginning. */
static void choose_name(struct copy *c)
{
    static unsigned number;
    scoped_buf path = {0};
    const time_t now = clock_unix_s();
    struct tm utc = {0};
    char when[20];
    (void)gmtime_r(&now, &utc);
    (void)strftime(when, sizeof when, "%Y%m%dT%H%M%SZ", &utc);
    for (size_t i = 0; i < c->what.path.size; i++) {
        const uint8_t byte = c->what.path.data[i];
        const bool is_plain = byte < 128 && (isalnum(byte) || byte == '.' ||
                                             byte == '_' || byte == '-');
        buf_printf(&path, is_plain ? "%c" : "%%%02X", byte);
    }
    const size_t cut =
        path.size > PATH_TAIL_MAX ? path.size - PATH_TAIL_MAX : 0;
    (void)snprintf(
        c->name, sizeof c->name, "%s-%d.%04u-%s-%s", when, (int)getpid(),
        ++number, c->what.is_append ? "append" : "file", buf_text(&path) + cut);
}

void unsaved_keep(const char *mount, struct fs_unsaved take)
{
    if (state_dir_path()[0] == '\0') {
        buf_fini(&take.path);
        buf_fini(&take.data);
        return;
    }
    struct copy *c = xcalloc(1, sizeof *c);
    c->job = (struct state_job){.creates = true, .run = write_copy};
    c->what = take;
    c->what.path = (struct buf){.size = 0};
    buf_printf(&c->what.path, "%s/%s", mount, buf_text(&take.path));
    buf_fini(&take.path);
    choose_name(c);
    if (atomic_fetch_add(&queued_bytes, take.data.size) > QUEUED_BYTES_MAX) {
        end_copy(c, "the disk is too slow");
    } else {
        state_dir_run(&c->job);
    }
}

void unsaved_expire(int64_t now_ns)
{
    static int64_t due_ns;
    if (now_ns >= due_ns && state_dir_path()[0] != '\0') {
        struct state_job *job = xcalloc(1, sizeof *job);
        job->run = expire;
        due_ns = now_ns + EXPIRE_NS;
        state_dir_run(job);
    }
}
