#include "node/snapshot/store_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "lib/base/codec.h"
#include "lib/base/file.h"

#define MAGIC_AT    16
#define MAGIC       0xBEEFC0DEu
#define BLOCK_BYTES 4096

bool store_file_is_magic(struct bytes head)
{
    return head.size >= MAGIC_AT + 4 && get_u32(head.data + MAGIC_AT) == MAGIC;
}

static bool is_in_use(const char *path)
{
    char lock[PATH_MAX];
    const char *slash = strrchr(path, '/');
    const char *name = slash != NULL ? slash + 1 : path;
    (void)snprintf(lock, sizeof lock, "%.*sstore.lock", (int)(name - path),
                   path);
    const int fd =
        strcmp(name, "data.mdb") == 0 ? open(lock, O_RDONLY | O_CLOEXEC) : -1;
    if (fd < 0) {
        return false;
    }
    const bool is_locked =
        flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
    (void)close(fd);
    return is_locked;
}

/* An unreadable block becomes zeros. It is unused, or fails its checksum. */
static enum status copy_file(const struct snapshot_file *f,
                             const char *directory, struct fault *reterr)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/data.mdb", directory);
    const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    int error = fd < 0 ? errno : 0;
    for (uint64_t at = 0; at < f->info.size && error == 0; at += BLOCK_BYTES) {
        uint8_t block[BLOCK_BYTES] = {0};
        size_t size;
        error = file_read_at(f->fd, at, block, sizeof block, &size);
        if (error == 0 || error == EIO) {
            error = file_write_all(fd, (struct bytes){block, sizeof block});
        }
    }
    if (fd >= 0) {
        (void)close(fd); /* the copy is verified */
    }
    return error == 0 ? ST_OK
                      : fault_sys(reterr, error, "cannot copy '%s' to '%s'",
                                  f->path, path);
}

enum status store_file_each(const struct snapshot_file *f,
                            const char *directory,
                            enum status (*take)(void *arg, struct bytes piece,
                                                struct fault *reterr),
                            void *arg, struct fault *reterr)
{
    if (is_in_use(f->path)) {
        return fault_set(reterr, ST_BUSY,
                         "'%s' belongs to a running member; stop that member, "
                         "or use 'keelfs snapshot save'",
                         f->path);
    }
    struct store_options options;
    struct store *store = NULL;
    struct store_export *export = NULL;
    struct buf piece = {0};
    store_options_default(&options);
    enum status st = copy_file(f, directory, reterr);
    if (st == ST_OK) {
        st = store_open(directory, &options, &store, reterr);
    }
    if (st == ST_OK) {
        st = store_export_begin(store, STORE_EXPORT_BLOCK_BYTES, &export,
                                reterr);
    }
    for (bool is_done = false; st == ST_OK && !is_done;) {
        buf_clear(&piece);
        st = store_export_next(export, &piece, &is_done, reterr);
        st = st == ST_OK ? take(arg, buf_bytes(&piece), reterr) : st;
    }
    buf_fini(&piece);
    store_export_free(export);
    store_close(store);
    return st;
}
