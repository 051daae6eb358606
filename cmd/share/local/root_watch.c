#include "cmd/share/local/root_watch.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/inotify.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "cmd/share/local/roots.h"
#include "lib/base/file.h"
#include "lib/base/mount_table.h"
#include "lib/base/text.h"

/* Linux 6.5 and later give such a handle on every filesystem. Debian 12's
 * headers lack the name. */
#ifndef AT_HANDLE_FID
#define AT_HANDLE_FID AT_REMOVEDIR
#endif

/* --- identities --- */

/* A handle is better than an inode number: it differs if the number is used
 * again or is in another btrfs subvolume, and overlayfs keeps it at a boot. */
static bool write_handle(struct buf *to, int fd)
{
    union {
        struct file_handle head;
        uint8_t bytes[sizeof(struct file_handle) + MAX_HANDLE_SZ];
    } handle = {.head.handle_bytes = MAX_HANDLE_SZ};
    int mount;
    const bool has_one =
        name_to_handle_at(fd, "", &handle.head, &mount,
                          AT_EMPTY_PATH | AT_HANDLE_FID) == 0 ||
        name_to_handle_at(fd, "", &handle.head, &mount, AT_EMPTY_PATH) == 0;
    if (has_one) {
        buf_append(to, (struct bytes){handle.bytes + sizeof handle.head,
                                      handle.head.handle_bytes});
    }
    return has_one;
}

/* Device numbers, and the IDs of some filesystems, can change at a boot. So the
 * time of birth tells the top directories of two disks apart. On overlayfs, the
 * first edit in a directory changes that time. */
static void write_inode(struct buf *to, int fd)
{
    struct statx file = {0};
    struct statfs disk = {0};
    (void)statx(fd, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &file);
    (void)fstatfs(fd, &disk);
    if (!write_handle(to, fd)) {
        write_u64(to, file.stx_ino);
    }
    if ((file.stx_mask & STATX_BTIME) != 0 &&
        disk.f_type != OVERLAYFS_SUPER_MAGIC) {
        write_svarint(to, file.stx_btime.tv_sec);
        write_u32(to, file.stx_btime.tv_nsec);
    }
}

/* Editors replace a file, so its directory stands for it. They cannot replace
 * a mount point. */
uint64_t root_identity(const char *path, struct place at, int fd)
{
    scoped_buf all = {0};
    struct statx root;
    const bool keeps_inode =
        fd >= 0 && statx(fd, "", AT_EMPTY_PATH, STATX_TYPE, &root) == 0 &&
        (S_ISDIR(root.stx_mode) ||
         (root.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0);
    write_sized(&all, bytes_of(path));
    if (at.directory >= 0) {
        write_inode(&all, keeps_inode ? fd : at.directory);
    }
    const uint64_t hash = hash_of(buf_bytes(&all));
    return hash < IDENTITY_HASHES ? hash + IDENTITY_HASHES : hash;
}

/* --- watching --- */

void root_watch_links(int events, const char *path)
{
    for (const char *end = path; *end != '\0';) {
        scoped_buf prefix = {0};
        char target;
        end = strchrnul(end + 1, '/');
        buf_printf(&prefix, "%.*s", (int)(end - path), path);
        if (readlink(buf_text(&prefix), &target, 1) >= 0) {
            /* Without the watch, the next round notices the change. */
            (void)inotify_add_watch(events, buf_text(&prefix),
                                    IN_DONT_FOLLOW | IN_ATTRIB |
                                        IN_DELETE_SELF | IN_MOVE_SELF);
        }
    }
}

bool mount_watch_start(struct mount_watch *w)
{
    w->fd = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
    return w->fd >= 0;
}

bool mount_watch_has_news(struct mount_watch *w, const struct ledger *l)
{
    scoped_buf table = {0}, relevant = {0};
    const uint64_t before = w->mounts;
    if (lseek(w->fd, 0, SEEK_SET) != 0 ||
        file_read_rest(w->fd, &table, SIZE_MAX / 2) != 0) {
        return true;
    }
    (void)buf_text(&table);
    for (char *rest = (char *)table.data; rest != NULL;) {
        struct mount_entry mount;
        const bool is_entry = mount_entry_parse(strsep(&rest, "\n"), &mount);
        for (size_t i = 0; is_entry && i < l->roots_count; i++) {
            if (roots_overlap(mount.point, l->roots[i].local)) {
                buf_printf(&relevant, "%ju %ju %s %s\n", (uintmax_t)mount.id,
                           (uintmax_t)mount.device, mount.root, mount.point);
            }
        }
    }
    w->mounts = hash_of(buf_bytes(&relevant));
    return w->mounts != before;
}
