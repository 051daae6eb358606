#include "fs/core/access/usermap_file.h"

#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "lib/base/offload.h"

#define MAP_SIZE_MAX (1 << 20)
#define FUSE_MAGIC   0x65735546

struct fs_usermap_file {
    struct offload check;
    int directory;
    char *path;
    const char *file; /* the last component of `path` */
    struct stat seen;
    struct fault trouble;
    struct fs_usermap newer;
    bool has_newer;
};

static bool uid_of(const char *name, uint32_t *ret)
{
    char text[16384];
    struct passwd entry, *found = NULL;
    if (getpwnam_r(name, &entry, text, sizeof text, &found) != 0 ||
        found == NULL) {
        return false;
    }
    *ret = found->pw_uid;
    return true;
}

static bool is_same(const struct stat *a, const struct stat *b)
{
    return a->st_ino == b->st_ino && a->st_size == b->st_size &&
           a->st_mtim.tv_sec == b->st_mtim.tv_sec &&
           a->st_mtim.tv_nsec == b->st_mtim.tv_nsec &&
           a->st_ctim.tv_sec == b->st_ctim.tv_sec &&
           a->st_ctim.tv_nsec == b->st_ctim.tv_nsec;
}

static enum status read_text(struct fs_usermap_file *f, int fd, struct buf *ret,
                             struct fault *reterr)
{
    if (fstat(fd, &f->seen) != 0) {
        return fault_sys(reterr, errno, "usermap '%s'", f->path);
    }
    if (!S_ISREG(f->seen.st_mode) || (f->seen.st_mode & S_IWOTH) != 0 ||
        f->seen.st_size > MAP_SIZE_MAX) {
        return fault_set(reterr, ST_INVALID,
                         "the usermap file '%s' must be a regular file, at "
                         "most 1 MiB in size, and not world-writable",
                         f->path);
    }
    ssize_t got;
    do {
        got = read(fd, buf_reserve(ret, 65536), 65536);
        ret->size += got > 0 ? (size_t)got : 0;
    } while (got > 0 && ret->size <= MAP_SIZE_MAX);
    return got < 0 ? fault_sys(reterr, errno, "usermap '%s'", f->path) : ST_OK;
}

static enum status read_map(struct fs_usermap_file *f, struct fs_usermap *ret,
                            struct fault *reterr)
{
    struct fault why;
    scoped_buf text = {.size = 0};
    const int fd = openat(f->directory, f->file,
                          O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return fault_sys(reterr, errno, "usermap '%s'", f->path);
    }
    enum status st = read_text(f, fd, &text, reterr);
    if (st == ST_OK) {
        st = fs_usermap_parse(buf_bytes(&text), uid_of, ret, &why);
        if (st != ST_OK) {
            st = fault_set(reterr, st, "usermap '%s', %s", f->path, why.text);
        }
    }
    (void)close(fd);
    return st;
}

static void check_file(struct offload *check)
{
    struct fs_usermap_file *f =
        container_of(check, struct fs_usermap_file, check);
    struct stat now;
    if (fstatat(f->directory, f->file, &now, AT_SYMLINK_NOFOLLOW) != 0) {
        (void)!fault_sys(&f->trouble, errno, "usermap '%s'", f->path);
        f->seen = (struct stat){.st_size = 0};
    } else if (!is_same(&now, &f->seen)) {
        f->trouble.text[0] = 0;
        f->seen = now;
        f->has_newer = read_map(f, &f->newer, &f->trouble) == ST_OK;
    }
}

static void finish_check(struct fs_usermap_file *f, struct fs_usermap *map,
                         struct fault *trouble)
{
    if (f->has_newer) {
        fs_usermap_fini(map);
        *map = f->newer;
        f->newer = (struct fs_usermap){.lines = NULL};
        f->has_newer = false;
    }
    *trouble = f->trouble;
}

void fs_usermap_file_check(struct fs_usermap_file *f, struct fs_usermap *map,
                           struct fault *trouble)
{
    if (!offload_is_busy(&f->check)) {
        /* Deliver the result of an earlier check that finished late. */
        finish_check(f, map, trouble);
        if (offload_run(&f->check, check_file)) {
            finish_check(f, map, trouble);
        }
    }
}

/* The directory is opened before anything is mounted, so that no later access
 * to it sends a FUSE request to this process, which would deadlock. */
enum status fs_usermap_file_open(struct bytes path,
                                 struct fs_usermap_file **ret,
                                 struct fs_usermap *ret_map,
                                 struct fault *reterr)
{
    struct fs_usermap_file *f = *ret = xcalloc(1, sizeof *f);
    struct statfs place = {.f_type = 0};
    f->path = strndup((const char *)path.data, path.size);
    char *slash = strrchr(f->path, '/');
    f->file = slash != NULL ? slash + 1 : f->path;
    char *directory = strndup(f->path, (size_t)(f->file - f->path));
    f->directory =
        open(slash != NULL ? directory : ".", O_PATH | O_DIRECTORY | O_CLOEXEC);
    const int error = errno;
    free(directory);
    if (f->directory < 0) {
        return fault_sys(reterr, error, "usermap '%s'", f->path);
    }
    if (fstatfs(f->directory, &place) == 0 && place.f_type == FUSE_MAGIC) {
        return fault_set(reterr, ST_INVALID,
                         "the usermap file '%s' is on a FUSE filesystem: move "
                         "the file to a local disk",
                         f->path);
    }
    return read_map(f, ret_map, reterr);
}

static void destroy(struct offload *check)
{
    struct fs_usermap_file *f =
        container_of(check, struct fs_usermap_file, check);
    if (f->directory >= 0) {
        (void)close(f->directory);
    }
    fs_usermap_fini(&f->newer);
    free(f->path);
    free(f);
}

void fs_usermap_file_close(struct fs_usermap_file *f)
{
    if (f != NULL) {
        offload_release(&f->check, destroy);
    }
}
