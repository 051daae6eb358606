/* Reading snapshot files. */

#include "node/snapshot/snapshot_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/codec.h"
#include "lib/base/file.h"
#include "lib/base/must.h"
#include "lib/base/plural.h"
#include "node/snapshot/store_file.h"

#define PIECE_BYTES ((size_t)1 << 20)

static enum status read_at(const struct snapshot_file *f, uint64_t at,
                           uint8_t *to, size_t size, struct fault *reterr)
{
    size_t got;
    const int error = file_read_at(f->fd, at, to, size, &got);
    if (error != 0) {
        return fault_sys(reterr, error, "cannot read '%s'", f->path);
    }
    return got == size ? ST_OK
                       : fault_set(reterr, ST_CORRUPT,
                                   "'%s' was truncated while it was being "
                                   "read; retry when the file is complete",
                                   f->path);
}

static enum status too_small(const struct snapshot_file *f,
                             struct fault *reterr)
{
    return fault_set(reterr, ST_INVALID,
                     "'%s' is too small to be a snapshot (%llu %s)", f->path,
                     (unsigned long long)f->info.size,
                     plural(f->info.size, "byte", "bytes"));
}

static enum status cannot_use(const struct snapshot_file *f, enum status st,
                              const struct fault *why, struct fault *reterr)
{
    return fault_set(reterr, st, "'%s' cannot be used: %s", f->path, why->text);
}

/* --- compact ones, and those of 0.1.0: a stream in a frame --- */

static enum status open_stream(struct snapshot_file *f, struct bytes head,
                               struct fault *reterr)
{
    uint8_t end[BACKUP_END_SIZE];
    struct fault why;
    const uint64_t size = f->info.size;
    if (size < BACKUP_HEAD_SIZE + sizeof end) {
        return too_small(f, reterr);
    }
    enum status st = read_at(f, size - sizeof end, end, sizeof end, reterr);
    if (st != ST_OK) {
        return st;
    }
    st = store_backup_read_head(head, &f->info.head, &why);
    if (st == ST_OK) {
        st = store_backup_read_end((struct bytes){end, sizeof end}, size,
                                   &f->stream_size, &why);
    }
    memcpy(f->digest, end + 8, SHA256_SIZE);
    f->has_digest = true;
    f->info.hash = (uint32_t)(get_u64_be(f->digest) >> 32);
    return st == ST_OK ? ST_OK : cannot_use(f, st, &why, reterr);
}

/* --- etcd's, and ours since --- */

static enum status read_source(void *arg, uint64_t at, uint8_t *to, size_t size,
                               struct fault *reterr)
{
    return read_at(arg, at, to, size, reterr);
}

static enum status open_db(struct snapshot_file *f, struct fault *reterr)
{
    struct fault why;
    struct snapshot_file_info *info = &f->info;
    info->is_db = true;
    f->has_digest = info->size % 512 == SHA256_SIZE;
    const struct bolt_source source = {
        .read = read_source,
        .arg = f,
        .size = info->size - (f->has_digest ? SHA256_SIZE : 0)};
    enum status st = ST_OK;
    if (f->has_digest) {
        st = read_at(f, source.size, f->digest, SHA256_SIZE, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    st = etcd_db_open(&f->db, &source, &why);
    info->db = f->db.info;
    info->head = (struct store_backup_head){
        .identity = {.cluster_id = info->db.cluster_id,
                     .member_id = info->db.member_id},
        .index = info->db.index,
        .term = info->db.term,
        .revision = info->db.revision,
        .compact_revision = info->db.compact_revision,
        .made_ns = info->db.made_ns};
    return st == ST_OK ? ST_OK : cannot_use(f, st, &why, reterr);
}

static enum status open_kind(struct snapshot_file *f, struct fault *reterr)
{
    uint8_t head[BACKUP_HEAD_SIZE];
    if (f->info.size < sizeof head) {
        return too_small(f, reterr);
    }
    const enum status st = read_at(f, 0, head, sizeof head, reterr);
    if (st != ST_OK) {
        return st;
    }
    const struct bytes begin = {head, sizeof head};
    if (store_file_is_magic(begin)) {
        f->is_store = true;
        f->stream_size = f->info.size; /* an estimate */
        return ST_OK;
    }
    return store_backup_is_magic(begin) ? open_stream(f, begin, reterr)
                                        : open_db(f, reterr);
}

enum status snapshot_file_open(struct snapshot_file *f, const char *path,
                               struct fault *reterr)
{
    struct stat file;
    *f = (struct snapshot_file){.path = path};
    f->fd = open(path, O_RDONLY | O_CLOEXEC);
    if (f->fd < 0) {
        return fault_sys(reterr, errno, "cannot open '%s'", path);
    }
    enum status st = ST_OK;
    if (fstat(f->fd, &file) != 0) {
        st = fault_sys(reterr, errno, "cannot access '%s'", path);
    } else if (!S_ISREG(file.st_mode)) {
        st = fault_set(reterr, ST_INVALID, "'%s' is not a regular file", path);
    } else {
        f->info.size = (uint64_t)file.st_size;
        st = open_kind(f, reterr);
    }
    if (st != ST_OK) {
        snapshot_file_close(f);
    }
    return st;
}

void snapshot_file_close(struct snapshot_file *f)
{
    if (f->fd >= 0) {
        (void)close(f->fd); /* it was only read */
    }
    f->fd = -1;
}

enum status snapshot_file_each(
    const struct snapshot_file *f, uint64_t at, uint64_t size,
    enum status (*take)(void *arg, struct bytes piece, struct fault *reterr),
    void *arg, struct fault *reterr)
{
    uint8_t *piece = xmalloc(PIECE_BYTES);
    enum status st = ST_OK;
    while (size > 0 && st == ST_OK) {
        const size_t part = size < PIECE_BYTES ? (size_t)size : PIECE_BYTES;
        st = read_at(f, at, piece, part, reterr);
        if (st == ST_OK) {
            st = take(arg, (struct bytes){piece, part}, reterr);
        }
        at += part;
        size -= part;
    }
    free(piece);
    return st;
}

struct verifying {
    struct sha256 sha;
    const struct restore_progress *progress;
    uint64_t done, all;
};

static enum status add(void *arg, struct bytes piece, struct fault *reterr)
{
    struct verifying *v = arg;
    (void)reterr;
    sha256_add(&v->sha, piece);
    v->done += piece.size;
    if (v->progress != NULL && v->progress->moved != NULL) {
        v->progress->moved(v->progress->arg, v->done, v->all);
    }
    return ST_OK;
}

enum status snapshot_file_verify(const struct snapshot_file *f,
                                 const struct restore_progress *progress,
                                 struct fault *reterr)
{
    uint8_t digest[SHA256_SIZE];
    if (!f->has_digest) {
        return fault_set(reterr, ST_INVALID,
                         "'%s' does not end with a SHA-256 checksum, so it was "
                         "not written by 'snapshot save'; if it is the db file "
                         "of a stopped member, use --skip-hash-check",
                         f->path);
    }
    struct verifying v = {.progress = progress,
                          .all = f->info.size - SHA256_SIZE};
    sha256_init(&v.sha);
    const enum status st = snapshot_file_each(f, 0, v.all, add, &v, reterr);
    if (st != ST_OK) {
        return st;
    }
    sha256_end(&v.sha, digest);
    return memcmp(digest, f->digest, sizeof digest) == 0
               ? ST_OK
               : fault_set(reterr, ST_CORRUPT,
                           "'%s' is damaged: its SHA-256 does not match; take "
                           "another snapshot",
                           f->path);
}

/* Every row of a file of etcd's form. */
static enum status count(struct snapshot_file *f,
                         const struct restore_progress *progress,
                         struct fault *reterr)
{
    struct etcd_db_count all;
    struct fault why;
    const struct etcd_db_progress p = {
        .moved = progress == NULL ? NULL : progress->moved,
        .arg = progress == NULL ? NULL : progress->arg};
    const enum status st = etcd_db_count(&f->db, &p, &all, &why);
    if (st != ST_OK) {
        return cannot_use(f, st, &why, reterr);
    }
    f->info.hash = all.hash;
    f->info.head.revision = all.revision;
    f->info.head.keys_count = all.keys_count;
    return ST_OK;
}

enum status snapshot_file_check(const char *path,
                                const struct restore_progress *progress,
                                struct snapshot_file_info *ret,
                                struct fault *reterr)
{
    struct snapshot_file f;
    enum status st = snapshot_file_open(&f, path, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (f.is_store) {
        st = fault_set(reterr, ST_INVALID,
                       "'%s' is a member's store, not a snapshot; 'keelfs "
                       "snapshot restore' verifies and restores it",
                       path);
    } else if (f.has_digest) {
        st = snapshot_file_verify(&f, progress, reterr);
    }
    if (st == ST_OK && f.info.is_db) {
        st = count(&f, progress, reterr);
    }
    if (st == ST_OK) {
        *ret = f.info;
    }
    snapshot_file_close(&f);
    return st;
}
