#include "cmd/share/unit/bind_mount.h"

#include <errno.h>
#include <glob.h>
#include <libgen.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/share/local/roots.h"
#include "lib/base/file.h"
#include "lib/base/mount_table.h"
#include "lib/base/text.h"

/* A link in this directory says that the share was bind-mounted. `systemctl
 * disable` removes it along with the unit's other links. */
#define SEEDED   SHARE_UNITS_DIR "/keelfs-seeded"
#define DROP_INS "/etc/systemd/system.attached"

static bool has_link(const struct share_settings *s)
{
    char path[PATH_MAX];
    struct stat link;
    return lstat(path_join(SEEDED, s->share, path), &link) == 0;
}

bool bind_mount_has_left_old_files(const struct share_settings *s)
{
    return has_link(s) || bind_mount_exists(s);
}

bool bind_mount_exists(const struct share_settings *s)
{
    char directory[PATH_MAX], point[PATH_MAX], root[PATH_MAX];
    return roots_resolve_local(s->roots[0].local, directory, NULL) == ST_OK &&
           strcmp(directory, s->mount) != 0 &&
           mount_table_find_path(directory, point, root) &&
           strcmp(point, directory) == 0;
}

enum status bind_mount_remove(const struct share_settings *s,
                              struct fault *reterr)
{
    char directory[PATH_MAX];
    const enum status st =
        roots_resolve_local(s->roots[0].local, directory, reterr);
    while (st == ST_OK && bind_mount_exists(s)) {
        if (umount2(directory, MNT_DETACH | UMOUNT_NOFOLLOW) != 0) {
            return fault_sys(reterr, errno, "cannot unmount %s", directory);
        }
    }
    return st;
}

enum status bind_mount_forget(const struct share_settings *s,
                              struct fault *reterr)
{
    const enum status st =
        has_link(s) ? file_delete(SEEDED, s->share, reterr) : ST_OK;
    if (st == ST_OK) {
        (void)rmdir(SEEDED); /* unless another share has a link */
        bind_mount_remove_drop_ins(s->name);
    }
    return st;
}

void bind_mount_remove_drop_ins(const char *name)
{
    scoped_buf pattern = {0};
    glob_t found = {0};
    buf_printf(&pattern, DROP_INS "/*.d/keelfs-share@%s.conf", name);
    (void)glob(buf_text(&pattern), GLOB_NOESCAPE, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        (void)unlink(found.gl_pathv[i]);
        (void)rmdir(dirname(found.gl_pathv[i])); /* unless it has others */
    }
    globfree(&found);
}
