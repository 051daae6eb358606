#include "cmd/deploy/release.h"

#include <archive.h>
#include <archive_entry.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/array.h"

#define OWNER_SIZE 32 /* size of the user and group fields in a tar header */
/* The entries of an archive have this mtime if release.has_owners is set, and
 * otherwise 0. */
#define HAS_OWNERS_MTIME 1
/* The top directory has this mtime instead if release.is_file is set. */
#define IS_FILE_MTIME 2

void release_fini(struct release *r)
{
    free(r->files);
    arena_fini(&r->arena);
    *r = (struct release){0};
}

/* Returns why a release cannot hold this file, or NULL. */
static const char *objection(const struct release_file *f)
{
    size_t depth = 0;
    if (!S_ISREG(f->mode) && !S_ISDIR(f->mode) && !S_ISLNK(f->mode)) {
        return "is not a regular file, a directory or a symbolic link";
    }
    if (S_ISLNK(f->mode) &&
        (f->contents.size == 0 || f->contents.size >= PATH_MAX)) {
        return "is a link whose target is empty or too long";
    }
    for (const char *name = f->path; *name != '\0'; depth++) {
        const size_t size = strcspn(name, "/");
        if ((size <= 2 && strspn(name, ".") == size) ||
            strcmp(name + size, "/") == 0) {
            return "is an absolute path, or has an empty name, '.' or '..'";
        }
        name += size + (name[size] == '/');
    }
    return depth > RELEASE_DEPTH_MAX || strlen(f->path) > RELEASE_PATH_MAX
               ? "has a path of more than 64 names or 1024 bytes"
               : NULL;
}

static const char *copy_owner(struct release *r, const char *name)
{
    return name != NULL && strlen(name) < OWNER_SIZE
               ? arena_text(&r->arena, bytes_of(name))
               : "";
}

enum status release_add(struct release *r, const struct release_file *file,
                        uint8_t **ret_contents, struct fault *reterr)
{
    const size_t size = file->contents.size;
    const char *why = objection(file);
    if (why != NULL) {
        return fault_set(reterr, ST_INVALID, "'%.200s' %s", file->path, why);
    }
    /* The top directory does not count toward RELEASE_FILES_MAX. */
    if (r->count > RELEASE_FILES_MAX ||
        size > RELEASE_BYTES_MAX - r->size_bytes) {
        return fault_set(reterr, ST_TOO_LARGE,
                         "the release has more than %d files or %zu MiB",
                         RELEASE_FILES_MAX, RELEASE_BYTES_MAX >> 20);
    }
    *ret_contents = arena_get_zeroed(&r->arena, size + 1);
    r->size_bytes += size;
    array_grow(r->files, r->count, r->capacity);
    r->files[r->count++] = (struct release_file){
        .path = arena_text(&r->arena, bytes_of(file->path)),
        .mode = file->mode & (S_IFMT | 0777),
        .user = copy_owner(r, file->user),
        .group = copy_owner(r, file->group),
        .contents = {*ret_contents, size},
        .uid = file->uid,
        .gid = file->gid,
        .is_local = file->is_local,
        .special_bits = file->is_local ? file->special_bits : 0,
        .labels = file_labels_copy(&r->arena, file->labels)};
    return ST_OK;
}

enum status release_copy(struct release *r, const struct release_file *file,
                         struct fault *reterr)
{
    uint8_t *contents = NULL;
    const enum status st = release_add(r, file, &contents, reterr);
    if (contents != NULL && file->contents.size > 0) {
        memcpy(contents, file->contents.data, file->contents.size);
    }
    return st;
}

static int by_path(const void *a, const void *b)
{
    return strcmp(((const struct release_file *)a)->path,
                  ((const struct release_file *)b)->path);
}

const struct release_file *release_find(const struct release *r,
                                        const char *path)
{
    return r->count > 0
               ? bsearch(&(struct release_file){.path = path}, r->files,
                         r->count, sizeof r->files[0], by_path)
               : NULL;
}

const struct release_file *release_parent(const struct release *r,
                                          const char *path)
{
    const char *slash = strrchr(path, '/');
    char above[RELEASE_PATH_MAX + 1];
    (void)snprintf(above, sizeof above, "%.*s",
                   slash != NULL ? (int)(slash - path) : 0, path);
    return release_find(r, above);
}

bool release_is_key(const struct release_file *f)
{
    static const char *const marks[] = {
        "PRIVATE KEY-----", "PRIVATE KEY BLOCK-----",
        "Private-key-format:", "AGE-SECRET-KEY-", "PuTTY-User-Key-File"};
    bool is_key =
        (f->mode & S_IROTH) == 0 && (fnmatch("*[._]key", f->path, 0) == 0 ||
                                     fnmatch("*.keytab", f->path, 0) == 0);
    for (size_t i = 0; i < count_of(marks) && f->contents.size > 0; i++) {
        is_key |= memmem(f->contents.data, f->contents.size, marks[i],
                         strlen(marks[i])) != NULL;
    }
    return is_key && S_ISREG(f->mode);
}

void release_sort(struct release *r)
{
    if (r->count > 0) {
        qsort(r->files, r->count, sizeof r->files[0], by_path);
    }
}

enum status release_finish(struct release *r, struct fault *reterr)
{
    release_sort(r);
    for (size_t i = 0; i < r->count; i++) {
        const char *path = r->files[i].path;
        const struct release_file *parent = release_parent(r, path);
        if (i > 0 && strcmp(r->files[i - 1].path, path) == 0) {
            return fault_set(reterr, ST_INVALID, "'%.200s' occurs twice", path);
        }
        if (parent == NULL || !S_ISDIR(parent->mode)) {
            return fault_set(reterr, ST_INVALID,
                             "'%.200s' is not in a directory of the release",
                             path);
        }
    }
    return ST_OK;
}

static enum status archive_failed(struct archive *a, struct fault *reterr)
{
    const char *why = archive_error_string(a);
    return fault_set(reterr, ST_INVALID, "invalid tar archive: %s",
                     why != NULL ? why : "it is truncated");
}

static la_ssize_t append(struct archive *a, void *to, const void *data,
                         size_t size)
{
    (void)a;
    buf_append(to, (struct bytes){data, size});
    return (la_ssize_t)size;
}

static bool pack_file(struct archive *a, const struct release_file *f,
                      const struct release *r)
{
    const size_t size = S_ISREG(f->mode) ? f->contents.size : 0;
    struct archive_entry *e = archive_entry_new();
    must(e != NULL);
    archive_entry_copy_pathname(e, f->path[0] != '\0' ? f->path : ".");
    archive_entry_set_mode(e, f->mode);
    if (r->is_file && f->path[0] == '\0') {
        archive_entry_set_mtime(e, IS_FILE_MTIME, 0);
    } else if (r->has_owners) {
        archive_entry_set_mtime(e, HAS_OWNERS_MTIME, 0);
    }
    archive_entry_copy_uname(e, f->user);
    archive_entry_copy_gname(e, f->group);
    archive_entry_set_size(e, (la_int64_t)size);
    if (S_ISLNK(f->mode)) {
        archive_entry_copy_symlink(e, (const char *)f->contents.data);
    }
    const bool ok =
        archive_write_header(a, e) == ARCHIVE_OK &&
        archive_write_data(a, f->contents.data, size) == (la_ssize_t)size;
    archive_entry_free(e);
    return ok;
}

/* This uses the GNU tar format, which stores names as raw bytes in any
 * locale. */
enum status release_pack(const struct release *r, struct buf *to,
                         struct fault *reterr)
{
    struct archive *a = archive_write_new();
    must(a != NULL);
    bool ok = archive_write_set_format_gnutar(a) == ARCHIVE_OK &&
              archive_write_set_bytes_per_block(a, 0) == ARCHIVE_OK &&
              archive_write_open(a, to, NULL, append, NULL) == ARCHIVE_OK;
    for (size_t i = 0; ok && i < r->count; i++) {
        ok = pack_file(a, &r->files[i], r);
    }
    const enum status st = ok && archive_write_close(a) == ARCHIVE_OK
                               ? ST_OK
                               : archive_failed(a, reterr);
    (void)archive_write_free(a);
    return st;
}

static enum status unpack_file(struct archive *a, struct archive_entry *e,
                               size_t size_max, struct release *r,
                               struct fault *reterr)
{
    const char *name = archive_entry_pathname(e);
    const char *target = archive_entry_symlink(e);
    /* This buffer is large enough that a path that is truncated to fit still
     * exceeds RELEASE_PATH_MAX, and is rejected. */
    char path[RELEASE_PATH_MAX + 3];
    uint8_t *contents = NULL;
    struct release_file f = {
        .path = path,
        .mode = archive_entry_hardlink(e) == NULL ? archive_entry_mode(e) : 0,
        .user = archive_entry_uname(e),
        .group = archive_entry_gname(e)};
    if (name == NULL) {
        return archive_failed(a, reterr);
    }
    r->has_owners = archive_entry_mtime(e) == HAS_OWNERS_MTIME;
    r->is_file |= archive_entry_mtime(e) == IS_FILE_MTIME;
    /* tar writes directories as "./" and "./name/". */
    name += strncmp(name, "./", 2) == 0 ? 2 : strcmp(name, ".") == 0;
    const size_t size = strlen(name);
    (void)snprintf(path, sizeof path, "%.*s",
                   (int)(size - (size > 1 && name[size - 1] == '/')), name);
    if (S_ISLNK(f.mode) && target != NULL) {
        f.contents = bytes_of(target);
    } else if (S_ISREG(f.mode)) {
        if ((uint64_t)archive_entry_size(e) > size_max) {
            return fault_set(reterr, ST_INVALID,
                             "'%.200s' is larger than its archive", path);
        }
        f.contents.size = (size_t)archive_entry_size(e);
    }
    const enum status st = release_add(r, &f, &contents, reterr);
    if (st != ST_OK || f.contents.size == 0) {
        return st;
    }
    if (f.contents.data != NULL) {
        memcpy(contents, f.contents.data, f.contents.size);
        return ST_OK;
    }
    return archive_read_data(a, contents, f.contents.size) ==
                   (la_ssize_t)f.contents.size
               ? ST_OK
               : archive_failed(a, reterr);
}

enum status release_unpack(struct bytes archive, struct release *ret,
                           struct fault *reterr)
{
    struct archive *a = archive_read_new();
    struct archive_entry *e;
    must(a != NULL && archive_read_support_format_tar(a) == ARCHIVE_OK);
    *ret = (struct release){0};
    enum status st =
        archive_read_open_memory(a, archive.data, archive.size) == ARCHIVE_OK
            ? ST_OK
            : archive_failed(a, reterr);
    for (int got; st == ST_OK &&
                  (got = archive_read_next_header(a, &e)) != ARCHIVE_EOF;) {
        /* The archive is not compressed, so the total size of its files cannot
         * exceed the archive's size unless some are sparse. Reject an archive
         * whose files do. */
        const size_t left =
            archive.size > ret->size_bytes ? archive.size - ret->size_bytes : 0;
        st = got == ARCHIVE_OK ? unpack_file(a, e, left, ret, reterr)
                               : archive_failed(a, reterr);
    }
    (void)archive_read_free(a);
    if (st == ST_OK && ret->count < 2) {
        st = fault_set(reterr, ST_INVALID, "the release has no files");
    }
    return st == ST_OK ? release_finish(ret, reterr) : st;
}
