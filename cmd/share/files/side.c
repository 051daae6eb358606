#include "cmd/share/files/side.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/btrfs_tree.h>
#include <linux/magic.h>
#include <linux/openat2.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cmd/share/files/writers.h"
#include "lib/base/file.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/kv/accounts.h"
#include "lib/kv/trial.h"

#define PINNED  (O_PATH | O_DIRECTORY)
#define READING (O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY)

static void close_quietly(int *fd)
{
    const int error = errno;
    if (*fd >= 0) {
        (void)close(*fd);
    }
    *fd = -1;
    errno = error;
}

void reading_close(struct reading *r)
{
    close_quietly(&r->fd);
}

/* --- finding a path --- */

int side_open(int directory, const char *name, int flags, bool is_root)
{
    struct open_how how = {.flags = (uint64_t)(flags | O_CLOEXEC),
                           .resolve = RESOLVE_NO_SYMLINKS |
                                      (is_root ? 0 : RESOLVE_NO_XDEV)};
    return (int)syscall(SYS_openat2, directory, name, &how, sizeof how);
}

bool side_is_missing(int error)
{
    return error == ENOENT || error == ENOTDIR || error == ELOOP ||
           error == EXDEV;
}

const char *side_root(const struct side *s, size_t root)
{
    const struct share_root *r = &s->ledger->roots[root];
    return s->is_source ? r->source : r->local;
}

static struct place open_parent(int at, const char *path, bool is_root)
{
    scoped_buf parent = {0};
    const char *name = safe_path_last(path);
    buf_append(&parent,
               (struct bytes){(const uint8_t *)path, (size_t)(name - path)});
    return (struct place){side_open(at, buf_text(&parent), PINNED, is_root),
                          name};
}

struct place side_place(const struct side *s, const char *key)
{
    const char *root = side_root(s, key_root(key)), *rest = key_rest(key);
    if (rest[0] == '\0') {
        return open_parent(AT_FDCWD, root, true);
    }
    struct place top = {side_open(AT_FDCWD, root, PINNED, true), rest};
    if (top.directory < 0 || strchr(rest, '/') == NULL) {
        return top;
    }
    const struct place found = open_parent(top.directory, rest, false);
    place_close(&top);
    return found;
}

void side_cursor_close(struct side_cursor *c)
{
    if (c->at.name != NULL) {
        place_close(&c->at);
    }
    buf_fini(&c->parent);
    *c = (struct side_cursor){0};
}

struct place side_cursor_place(struct side_cursor *c, const struct side *s,
                               const char *key)
{
    const char *name = safe_path_last(key);
    const struct bytes parent = {(const uint8_t *)key, (size_t)(name - key)};
    if (parent.size > 0 && bytes_equal(parent, buf_bytes(&c->parent)) &&
        c->at.directory >= 0) {
        return (struct place){c->at.directory, name};
    }
    side_cursor_close(c);
    buf_append(&c->parent, parent);
    c->at = side_place(s, key);
    return c->at;
}

/* --- reading --- */

/* A mount point is not examined, because its server may hang. */
int side_look(struct place at, bool is_root, struct reading *ret)
{
    struct stat *s = &ret->stat;
    *ret = (struct reading){.fd = -1};
    int fd = side_open(at.directory, at.name, O_PATH | O_NOFOLLOW, is_root);
    const int error = fd >= 0 && fstat(fd, s) == 0 ? 0 : errno;
    close_quietly(&fd);
    ret->is_mount_point = error == EXDEV;
    const bool is_ordinary =
        S_ISDIR(s->st_mode) || S_ISLNK(s->st_mode) ||
        (S_ISREG(s->st_mode) && (size_t)s->st_size <= SIDE_SIZE_MAX);
    ret->is_foreign = error == EXDEV || (error == 0 && !is_ordinary);
    if (S_ISREG(s->st_mode) && !is_ordinary) {
        ret->obstacle = OBSTACLE_SIZE;
    } else if (S_ISREG(s->st_mode) && (s->st_mode & (S_ISUID | S_ISGID)) != 0) {
        ret->obstacle = OBSTACLE_SET_ID;
    }
    return side_is_missing(error) ? 0 : error;
}

static bool is_immutable(int fd)
{
    struct statx found;
    return statx(fd, "", AT_EMPTY_PATH, 0, &found) == 0 &&
           (found.stx_attributes &
            (STATX_ATTR_IMMUTABLE | STATX_ATTR_APPEND)) != 0;
}

static bool is_subvolume(const struct reading *r)
{
    struct statfs disk;
    return r->stat.st_ino == BTRFS_FIRST_FREE_OBJECTID &&
           fstatfs(r->fd, &disk) == 0 && disk.f_type == BTRFS_SUPER_MAGIC;
}

static int read_link(const struct side *s, struct place at, struct entry *ret)
{
    char target[PATH_MAX];
    const ssize_t size =
        readlinkat(at.directory, at.name, target, sizeof target);
    if (size < 0) {
        return errno == EINVAL || errno == ENOENT ? EAGAIN : errno;
    }
    ret->kind = ENTRY_LINK;
    return blobs_put(
        s->blobs, (struct bytes){(const uint8_t *)target, (size_t)size}, ret);
}

uint16_t side_acl_mask(const struct file_access *access)
{
    return access->labels.acl.size > 0
               ? MASK_PRESENT | (access->mode >> 3 & MASK_RIGHTS)
               : 0;
}

static int read_closure(struct reading *r)
{
    uint8_t value[sizeof r->closure];
    const ssize_t size =
        fgetxattr(r->fd, SIDE_ACL_CLOSURE, value, sizeof value);
    r->closure = size == sizeof value ? get_u64(value) : 0;
    const bool is_known =
        size >= 0 || errno == ENODATA || errno == ERANGE || errno == EOPNOTSUPP;
    return is_known ? 0 : side_is_missing(errno) ? EAGAIN : errno;
}

/* With an ACL, the mode shows the mask in place of the group's rights. */
static int read_access(const struct side *s, struct reading *r)
{
    scoped_arena arena = {0};
    struct file_labels labels = {0};
    const bool is_directory = S_ISDIR(r->stat.st_mode);
    const int error = s->is_source ? read_closure(r)
                                   : file_acl_read(r->fd, &arena, &labels.acl);
    r->entry.kind = is_directory ? ENTRY_DIRECTORY : ENTRY_FILE;
    r->entry.mode = r->stat.st_mode & ((is_directory ? 07707 : 0707) |
                                       file_acl_group(labels.acl));
    r->entry.acl_mask = side_acl_mask(
        &(struct file_access){.mode = r->stat.st_mode, .labels = labels});
    r->has_computed_mask =
        labels.acl.size > 0 &&
        (r->stat.st_mode & S_IRWXG) == file_acl_computed_mask(labels.acl);
    r->entry.uid = r->stat.st_uid;
    r->entry.gid = r->stat.st_gid;
    return error;
}

static int read_file(const struct side *s, struct reading *r)
{
    scoped_buf contents = {0};
    struct stat after;
    r->is_open = !s->is_source && file_has_writer(r->fd, &r->stat);
    const int error = file_read_rest(r->fd, &contents, SIDE_SIZE_MAX);
    if (!s->is_source && fstat(r->fd, &after) == 0) {
        r->is_open |=
            file_has_writer(r->fd, &after) ||
            memcmp(&after.st_ctim, &r->stat.st_ctim, sizeof after.st_ctim) != 0;
    }
    return error != 0 ? error
                      : blobs_put(s->blobs, buf_bytes(&contents), &r->entry);
}

int side_read(const struct side *s, struct place at, bool is_root,
              struct reading *ret)
{
    const mode_t type = ret->stat.st_mode & S_IFMT;
    if (type == 0 || ret->is_foreign) {
        return 0;
    }
    if (type == S_IFLNK) {
        return read_link(s, at, &ret->entry);
    }
    ret->fd = side_open(at.directory, at.name, READING, is_root);
    if (ret->fd < 0 || fstat(ret->fd, &ret->stat) != 0) {
        return side_is_missing(errno) ? EAGAIN : errno;
    }
    if ((ret->stat.st_mode & S_IFMT) != type) {
        return EAGAIN;
    }
    ret->is_immutable = !s->is_source && is_immutable(ret->fd);
    ret->is_subvolume = !s->is_source && !is_root && is_subvolume(ret);
    const int error = read_access(s, ret);
    return error == 0 && type == S_IFREG ? read_file(s, ret) : error;
}

/* --- creating --- */

/* Returns the mask that the path had where it was published, as S_IRWXG bits.
 * It is 0 if that is unknown, or if the group's rights have changed since. A
 * guess could open a key that was created there with mode 0600. */
static mode_t published_mask(const struct side *s, const char *key,
                             const struct entry *e)
{
    scoped_buf path = {0};
    uint8_t rights;
    buf_printf(&path, "%s%s", s->ledger->roots[key_root(key)].source, key + 1);
    const bool is_current =
        lgetxattr(buf_text(&path), SIDE_ACL_RIGHTS, &rights, 1) == 1 &&
        (rights & S_IRWXG) == (e->mode & S_IRWXG);
    return is_current ? (mode_t)(rights & 07) << 3 : 0;
}

/* Changes in `mode` those rights of the mask in which the versions differ. */
static mode_t change_mask(mode_t mode, const struct entry *from,
                          const struct entry *to)
{
    const bool have_masks = from->acl_mask != 0 && to->acl_mask != 0;
    const mode_t changed =
        have_masks ? (mode_t)(from->acl_mask ^ to->acl_mask) << 3 : 0;
    return (mode & ~changed) | ((mode_t)to->acl_mask << 3 & changed);
}

/* The ACL's other entries keep what its mask has allowed them. */
static struct file_access access_with(const struct entry *e,
                                      struct file_labels labels, mode_t mask,
                                      struct arena *arena)
{
    const mode_t mode = e->mode | (labels.acl.size > 0 ? mask & S_IRWXG : 0);
    labels.acl = file_acl_with_group(arena, labels.acl, e->mode);
    return (struct file_access){
        .mode = mode, .uid = e->uid, .gid = e->gid, .labels = labels};
}

int side_access_replacing(int replaced, const struct entry *from,
                          const struct entry *e, struct arena *arena,
                          struct file_access *ret)
{
    struct file_access old = {0};
    const int error =
        replaced >= 0 ? file_access_read(replaced, arena, &old) : 0;
    *ret = access_with(e, old.labels, change_mask(old.mode, from, e), arena);
    return error;
}

struct file_access side_access_inherited(const struct side *s, const char *key,
                                         const struct entry *e,
                                         struct file_labels directory,
                                         struct arena *arena)
{
    const struct file_labels labels = file_labels_inherit(
        directory, e->kind == ENTRY_DIRECTORY ? S_IFDIR : S_IFREG);
    const mode_t mask = labels.acl.size > 0 ? published_mask(s, key, e) &
                                                  file_acl_mask(labels.acl)
                                            : 0;
    return access_with(e, labels, mask, arena);
}

int side_give_access(int fd, const struct file_access *access)
{
    return fchown(fd, access->uid, access->gid) != 0
               ? errno
               : file_labels_give(fd, &access->labels, access->mode);
}

/* A file's own directory is not the share's, and may lack the mark. */
struct file_access side_source_access(const struct side *s, const char *key,
                                      const struct entry *e)
{
    uint32_t ids[] = {[ACCOUNT_USER] = e->uid, [ACCOUNT_GROUP] = e->gid};
    struct accounts accounts;
    if (s->stores_names && key[1] == '\0' && e->kind == ENTRY_FILE &&
        accounts_read(&accounts) == 0) {
        for (enum account_kind kind = 0; kind < ACCOUNT_KINDS; kind++) {
            const struct account *a =
                accounts_find_local(&accounts, kind, ids[kind]);
            ids[kind] = a != NULL ? a->name_id : ids[kind];
        }
        accounts_fini(&accounts);
    }
    return (struct file_access){
        .mode = e->mode, .uid = ids[ACCOUNT_USER], .gid = ids[ACCOUNT_GROUP]};
}

/* Each change of an attribute costs a mount a revision. */
static int give_source_access(int fd, const struct file_access *access)
{
    struct stat now;
    const bool is_given =
        fstat(fd, &now) == 0 &&
        ((now.st_uid == access->uid && now.st_gid == access->gid) ||
         fchown(fd, access->uid, access->gid) == 0) &&
        ((now.st_mode & 07777) == access->mode ||
         fchmod(fd, access->mode) == 0);
    return is_given ? 0 : errno;
}

/* The last fingerprint is that of the file itself, so that a later edit of the
 * file voids the list. */
static bool has_earlier_versions(const struct step *step)
{
    const struct versions *earlier = step->earlier;
    return step->to.kind == ENTRY_FILE && earlier != NULL &&
           earlier->count > 1 &&
           earlier->all[earlier->count - 1] ==
               entry_fingerprint(step->key, &step->to);
}

void side_list_xattrs(const struct step *step,
                      void (*add)(void *arg, const char *name,
                                  struct bytes value),
                      void *arg)
{
    scoped_buf value = {0};
    if (has_earlier_versions(step)) {
        for (size_t i = 0; i < step->earlier->count; i++) {
            write_u64(&value, step->earlier->all[i]);
        }
        add(arg, KV_TRIAL_EARLIER, buf_bytes(&value));
    }
    if (step->to.acl_mask != 0) {
        const uint8_t rights =
            (step->to.mode & S_IRWXG) | (step->to.acl_mask & MASK_RIGHTS);
        add(arg, SIDE_ACL_RIGHTS, (struct bytes){&rights, 1});
    }
    if (step->closure != 0) {
        buf_clear(&value);
        write_u64(&value, step->closure);
        add(arg, SIDE_ACL_CLOSURE, buf_bytes(&value));
    }
}

struct xattr_writer {
    int fd, error;
};

static void write_xattr(void *arg, const char *name, struct bytes value)
{
    struct xattr_writer *w = arg;
    if (fsetxattr(w->fd, name, value.data, value.size, 0) != 0) {
        w->error = errno;
    }
}

/* Returns an open descriptor, or -1. Only root can reach the new name. */
static int create_empty(struct place at, const struct entry *e)
{
    if (e->kind == ENTRY_FILE) {
        return openat(at.directory, at.name,
                      O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, e->mode);
    }
    return mkdirat(at.directory, at.name, e->mode) == 0
               ? side_open(at.directory, at.name, READING | O_DIRECTORY, false)
               : -1;
}

int side_create(const struct side *s, struct place at, const struct entry *e,
                const struct file_access *access, const struct step *published,
                const struct timespec *time)
{
    scoped_buf contents = {0};
    int error = entry_has_contents(e) ? blobs_get(s->blobs, e, &contents) : 0;
    if (error == 0 && e->kind == ENTRY_LINK) {
        return symlinkat(buf_text(&contents), at.directory, at.name) == 0
                   ? 0
                   : errno;
    }
    const int fd = error == 0 ? create_empty(at, e) : -1;
    if (fd < 0) {
        return error != 0 ? error : errno;
    }
    error = s->is_source ? give_source_access(fd, access)
                         : side_give_access(fd, access);
    error = error == 0 ? file_write_all(fd, buf_bytes(&contents)) : error;
    if (error == 0 && published != NULL && !s->is_plain) {
        struct xattr_writer writer = {.fd = fd};
        side_list_xattrs(published, write_xattr, &writer);
        error = writer.error;
    }
    if (error == 0 && time != NULL) {
        (void)futimens(fd, (const struct timespec[]){*time, *time});
    }
    return close(fd) != 0 && error == 0 ? errno : error;
}
