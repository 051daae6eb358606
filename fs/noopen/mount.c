/* A read-only mount of a writable filesystem.
 *
 * The kernel must refuse writers itself, because it would let them change the
 * page cache before it sends a request. The mount is read-only but the
 * filesystem is not, so that workers can replay on a writable clone
 * (fs/notify/private_mount.h). The flag is set before the mount is attached,
 * because a later change does not reach other mount namespaces. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mount.h>
#include <unistd.h>

#include "fs/noopen/noopen.h"

bool fs_no_open_is_possible(void)
{
    struct mount_attr attr = {.attr_set = MOUNT_ATTR_RDONLY};
    const int clone =
        open_tree(AT_FDCWD, "/dev/fuse", OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    if (clone < 0) {
        return false;
    }
    const bool changed =
        mount_setattr(clone, "", AT_EMPTY_PATH, &attr, sizeof attr) == 0;
    (void)close(clone);
    return changed && geteuid() == 0 && access("/proc/thread-self", F_OK) == 0;
}

static bool set_text(int context, const char *key, const char *value)
{
    return fsconfig(context, FSCONFIG_SET_STRING, key, value, 0) == 0;
}

static bool set_number(int context, const char *key, unsigned value)
{
    char text[16];
    (void)snprintf(text, sizeof text, "%u", value);
    return set_text(context, key, text);
}

static bool set_flag(int context, const char *key)
{
    return fsconfig(context, FSCONFIG_SET_FLAG, key, NULL, 0) == 0;
}

static bool set_labels(int context, const struct fs_options *o)
{
    bool ok = true;
    for (size_t i = 0; ok && i < FS_LABELS; i++) {
        char label[256];
        if (o->labels[i].size > 0) {
            (void)snprintf(label, sizeof label, "%.*s", (int)o->labels[i].size,
                           (const char *)o->labels[i].data);
            ok = set_text(context, fs_label_names[i], label);
        }
    }
    return ok;
}

static bool configure(int context, int device, const struct fs_options *o)
{
    char source[256]; /* the longest string that fsconfig() accepts */
    (void)snprintf(source, sizeof source, "%s",
                   o->source != NULL ? o->source : "keelfs");
    return set_text(context, "source", source) && set_labels(context, o) &&
           set_text(context, "subtype", "keelfs") &&
           set_number(context, "fd", (unsigned)device) &&
           set_text(context, "rootmode", "40000") &&
           set_number(context, "user_id", getuid()) &&
           set_number(context, "group_id", getgid()) &&
           set_flag(context, "default_permissions") &&
           (!o->allow_other || set_flag(context, "allow_other")) &&
           fsconfig(context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) == 0;
}

/* Creates the read-only mount and attaches it at the mount point. Returns 0 or
 * an errno. */
static int attach(const struct fs *fs, int device)
{
    const unsigned flags = MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID |
                           MOUNT_ATTR_NODEV |
                           (fs->options.no_exec ? MOUNT_ATTR_NOEXEC : 0);
    const int context = fsopen("fuse", FSOPEN_CLOEXEC);
    if (context < 0) {
        return errno;
    }
    const int mount = configure(context, device, &fs->options)
                          ? fsmount(context, FSMOUNT_CLOEXEC, flags)
                          : -1;
    const bool attached =
        mount >= 0 && move_mount(mount, "", AT_FDCWD, fs->mount_point,
                                 MOVE_MOUNT_F_EMPTY_PATH) == 0;
    const int error = attached ? 0 : errno;
    if (mount >= 0) {
        (void)close(mount);
    }
    (void)close(context);
    return error;
}

enum status fs_noopen_mount(struct fs *fs, struct fault *reterr)
{
    char path[32];
    const int device = open("/dev/fuse", O_RDWR | O_CLOEXEC);
    if (device < 0) {
        return fault_sys(reterr, errno, "cannot open /dev/fuse for '%s'",
                         fs->mount_point);
    }
    (void)snprintf(path, sizeof path, "/dev/fd/%d", device);
    if (fuse_session_mount(fs->session, path) != 0) {
        (void)close(device);
        return fault_set(reterr, ST_IO, "libfuse rejected file descriptor %d",
                         device);
    }
    const int error = attach(fs, device);
    if (error != 0) {
        return fault_sys(reterr, error, "cannot mount on '%s' with noopen%s",
                         fs->mount_point, fs_options_advice(&fs->options));
    }
    /* libfuse did not make the mount, so it cannot unmount it. */
    fs->taken = true;
    return ST_OK;
}
