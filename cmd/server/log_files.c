/* Opens the log's outputs, and rotates its file. */

#include "cmd/server/log_files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <spawn.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "cmd/flags/flag_value.h"
#include "lib/base/clock.h"
#include "lib/base/dir.h"
#include "lib/base/log.h"
#include "lib/base/log_access.h"
#include "lib/base/log_file.h"
#include "lib/base/must.h"
#include "lib/base/safe_path.h"
#include "lib/base/stderr.h"

#define JOURNAL     "/run/systemd/journal/socket"
#define STAMP_SIZE  sizeof "-2026-01-31T23-59-59.123"
#define BACKUPS_MAX 1000
#define LOG_MODE    0640
#define ACCESS_MODE 0600

struct log_files {
    struct log_rotation rotation;
    char path[PATH_MAX]; /* the file that is rotated */
    int fd;
    atomic_bool rotates;
    pid_t compressing; /* the running gzip; 0 if none */
    int gzip_errors;   /* a memfd that is gzip's standard error */
    int access_fd;
    const char *member; /* NULL without --access-log */
};

/* Static, because the log's thread uses it until the process exits. */
static struct log_files files;

static void tend(void);

/* --- opening the log's outputs --- */

static int journal_open(void)
{
    const struct sockaddr_un address = {.sun_family = AF_UNIX,
                                        .sun_path = JOURNAL};
    const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 &&
        connect(fd, (const struct sockaddr *)&address, sizeof address) != 0) {
        const int error = errno;
        (void)close(fd);
        errno = error;
        return -1;
    }
    return fd;
}

static bool is_stderr(const char *name)
{
    return strcmp(name, "default") == 0 || strcmp(name, "stderr") == 0;
}

static enum status output_open(const char *name, int fallback,
                               struct log_output *ret, struct fault *reterr)
{
    if (is_stderr(name)) {
        ret->fd = STDERR_FILENO;
    } else if (strcmp(name, "stdout") == 0) {
        ret->fd = STDOUT_FILENO;
    } else if (strcmp(name, LOG_PLACE_JOURNAL) == 0) {
        ret->format = LOG_JOURNAL;
        ret->fd = journal_open();
    } else {
        return log_file_open(name, LOG_MODE, fallback, &ret->fd, reterr);
    }
    return ret->fd >= 0
               ? ST_OK
               : fault_sys(reterr, errno, "cannot connect to " JOURNAL);
}

/* Returns the fallback of the log's files. If standard error is an output, it
 * has all lines already. */
static int fallback_open(const struct server_options *o, int original_stderr)
{
    for (size_t i = 0; i < o->log_outputs_count; i++) {
        if (is_stderr(o->log_outputs[i])) {
            return open("/dev/null", O_WRONLY | O_CLOEXEC);
        }
    }
    return original_stderr;
}

/* Crash messages go to standard error, and belong in the log. If standard error
 * is not an output, this redirects it to the first output. */
static void redirect_stderr(struct log_output *list, size_t count)
{
    must(count > 0);
    for (size_t i = 0; i < count; i++) {
        if (list[i].fd == STDERR_FILENO) {
            return;
        }
    }
    struct log_output *first = &list[0];
    if (first->format != LOG_JOURNAL && stderr_replace(first->fd) >= 0) {
        if (first->fd != STDOUT_FILENO) {
            /* Closing is safe, because the log has not used this descriptor
             * yet. */
            (void)close(first->fd);
        }
        first->fd = STDERR_FILENO;
    }
}

enum status log_files_open(const struct server_options *o, struct fault *reterr)
{
    struct log_output list[LOG_OUTPUTS_MAX];
    size_t file = SIZE_MAX;
    struct fault why;
    const int original = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 3);
    const int fallback = fallback_open(o, original);
    for (size_t i = 0; i < o->log_outputs_count; i++) {
        list[i] = (struct log_output){.format = o->log_format};
        const enum status st =
            output_open(o->log_outputs[i], fallback, &list[i], &why);
        if (st != ST_OK) {
            return fault_set(reterr, st, "cannot write the log to '%s': %s",
                             o->log_outputs[i], why.text);
        }
        if (server_options_is_log_file(o->log_outputs[i])) {
            file = i;
        }
    }
    if (o->access_log[0] != '\0') {
        const enum status st = log_file_open(o->access_log, ACCESS_MODE,
                                             original, &files.access_fd, &why);
        if (st != ST_OK) {
            return fault_set(reterr, st,
                             "cannot write the access log to '%s': %s",
                             o->access_log, why.text);
        }
        log_file_follow(files.access_fd, o->access_log, ACCESS_MODE, original);
        files.member = o->name;
    }
    redirect_stderr(list, o->log_outputs_count);
    for (size_t i = 0; i < o->log_outputs_count; i++) {
        if (server_options_is_log_file(o->log_outputs[i])) {
            log_file_follow(list[i].fd, o->log_outputs[i], LOG_MODE, fallback);
        }
    }
    if (o->log_rotation.is_on) {
        must(file != SIZE_MAX);
        files.rotation = o->log_rotation;
        files.fd = list[file].fd;
        (void)snprintf(files.path, sizeof files.path, "%s",
                       o->log_outputs[file]);
        list[file].tend = tend;
    }
    log_set_outputs(list, o->log_outputs_count);
    /* Standard output is fully buffered, even on a terminal, so that only
     * log_flush_stdout() writes to it. */
    static char announcements[1 << 19];
    (void)setvbuf(stdout, announcements, _IOFBF, sizeof announcements);
    return ST_OK;
}

/* --- rotation, with etcd's backup names: NAME-TIME.EXT --- */

/* Returns the offset of the extension, or the name's length if it has none. */
static size_t stem_of(const char *name)
{
    const char *dot = strrchr(name, '.');
    return dot != NULL && strchr(dot, '/') == NULL ? (size_t)(dot - name)
                                                   : strlen(name);
}

static bool backup_name(const struct log_files *f, char *to, size_t size)
{
    const struct timespec now = clock_after(CLOCK_REALTIME, 0);
    struct tm parts;
    char stamp[STAMP_SIZE];
    if (f->rotation.local_time) {
        (void)localtime_r(&now.tv_sec, &parts);
    } else {
        (void)gmtime_r(&now.tv_sec, &parts);
    }
    (void)strftime(stamp, sizeof stamp, "-%Y-%m-%dT%H-%M-%S", &parts);
    const size_t stem = stem_of(f->path);
    const int length = snprintf(to, size, "%.*s%s.%03ld%s", (int)stem, f->path,
                                stamp, now.tv_nsec / 1000000, f->path + stem);
    return length > 0 && (size_t)length < size;
}

/* Returns true if the name is a backup of this log: the log's name with a
 * timestamp before the extension. */
static bool is_backup(const char *log_name, const char *name)
{
    const size_t stem = stem_of(log_name);
    const char *extension = log_name + stem;
    const size_t rest = stem + STAMP_SIZE - 1;
    return strlen(name) >= rest && strncmp(name, log_name, stem) == 0 &&
           name[stem] == '-' && name[stem + 11] == 'T' &&
           strncmp(name + rest, extension, strlen(extension)) == 0;
}

static int newest_first(const void *a, const void *b)
{
    return strcmp(*(char *const *)b, *(char *const *)a);
}

static bool is_too_old(const struct log_files *f, int directory,
                       const char *name)
{
    struct stat info;
    return f->rotation.age_days > 0 &&
           fstatat(directory, name, &info, 0) == 0 &&
           clock_unix_s() - info.st_mtime > f->rotation.age_days * DAY_S;
}

static void remove_old(const struct log_files *f, int parent)
{
    char *names[BACKUPS_MAX];
    size_t count = 0;
    scoped_dir dir = dir_open_at(parent, ".");
    const char *entry;
    while (count < BACKUPS_MAX && (entry = dir_next(&dir)) != NULL) {
        if (is_backup(safe_path_last(f->path), entry)) {
            names[count++] = strdup(entry);
        }
    }
    qsort(names, count, sizeof names[0], newest_first);
    for (size_t i = 0; i < count; i++) {
        const int at = dir.fd;
        if ((f->rotation.backups_max > 0 &&
             i >= (size_t)f->rotation.backups_max) ||
            is_too_old(f, at, names[i])) {
            (void)unlinkat(at, names[i], 0); /* retried at the next rotation */
        }
        free(names[i]);
    }
}

static bool spawn_gzip(struct log_files *f, char *backup)
{
    char program[] = "gzip";
    char quiet[] = "-q";
    char end[] = "--";
    char *const words[] = {program, quiet, end, backup, NULL};
    posix_spawn_file_actions_t actions;
    f->gzip_errors = memfd_create("gzip", MFD_CLOEXEC);
    if (f->gzip_errors < 0) {
        return false;
    }
    must(posix_spawn_file_actions_init(&actions) == 0);
    const bool runs = posix_spawn_file_actions_adddup2(&actions, f->gzip_errors,
                                                       STDERR_FILENO) == 0 &&
                      posix_spawnp(&f->compressing, program, &actions, NULL,
                                   words, environ) == 0;
    (void)posix_spawn_file_actions_destroy(&actions);
    if (!runs) {
        (void)close(f->gzip_errors);
    }
    return runs;
}

static void reap_gzip(struct log_files *f)
{
    char text[1024];
    if (f->compressing == 0 ||
        waitpid(f->compressing, NULL, WNOHANG) != f->compressing) {
        return;
    }
    f->compressing = 0;
    const ssize_t size = pread(f->gzip_errors, text, sizeof text - 1, 0);
    (void)close(f->gzip_errors);
    text[size > 0 ? size : 0] = '\0';
    char *rest = NULL;
    for (const char *line = strtok_r(text, "\n", &rest); line != NULL;
         line = strtok_r(NULL, "\n", &rest)) {
        log_warn("cannot compress a rotated log file: %s", line);
    }
}

static void compress(struct log_files *f, char *backup)
{
    if (f->compressing == 0 && !spawn_gzip(f, backup)) {
        f->compressing = 0;
        log_warn("cannot compress the rotated log file '%s', because gzip "
                 "cannot be run: check that gzip is installed",
                 backup);
    }
}

/* After a failure, the file keeps growing until a retry succeeds. */
static void rotate(struct log_files *f, int parent)
{
    char backup[PATH_MAX];
    const char *name = safe_path_last(f->path);
    if (!backup_name(f, backup, sizeof backup) ||
        renameat(parent, name, parent, safe_path_last(backup)) != 0) {
        return;
    }
    /* The descriptor is replaced atomically, so a concurrent write goes to
     * either the old or the new log file. */
    (void)log_file_reopen(f->fd, false);
    if (faccessat(parent, name, F_OK, AT_SYMLINK_NOFOLLOW) != 0) {
        (void)renameat(parent, safe_path_last(backup), parent, name);
        return;
    }
    if (f->rotation.compress) {
        compress(f, backup);
    }
    remove_old(f, parent);
}

static void tend(void)
{
    struct log_files *f = &files;
    struct stat info;
    reap_gzip(f);
    int parent;
    if (f->rotates && log_file_is_followed(f->fd) && fstat(f->fd, &info) == 0 &&
        info.st_size >= f->rotation.bytes_max &&
        safe_path_open_parent(f->path, &parent, NULL) == ST_OK) {
        rotate(f, parent);
        (void)close(parent);
    }
}

enum status log_files_start(struct fault *reterr)
{
    files.rotates = true;
    log_start_threads();
    if (files.member != NULL && !access_log_is_on &&
        !access_log_start(files.access_fd, files.member)) {
        return fault_set(reterr, ST_IO,
                         "cannot create the thread of the access log");
    }
    return ST_OK;
}

void log_files_stop(void)
{
    files.rotates = false;
}
