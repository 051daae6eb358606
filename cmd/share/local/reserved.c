#include "cmd/share/local/reserved.h"

#include "cmd/share/local/records.h"
#include "cmd/share/local/roots.h"
#include "lib/base/mount_table.h"
#include "lib/base/path.h"

static enum status check_local(const struct share_settings *s, const char *path,
                               struct fault *reterr)
{
    const char *const needed[] = {
        "/etc/keelfs",     "/etc/default/keelfs", SHARE_UNITS_DIR, "/usr/bin",
        "/var/lib/keelfs", SHARE_RECORDS_DIR,     "/run/systemd"};
    char point[PATH_MAX], shown[PATH_MAX];
    for (size_t i = 0; i < count_of(needed); i++) {
        if (roots_overlap(needed[i], path)) {
            return fault_set(reterr, ST_INVALID,
                             "cannot share %s, because keelfs itself needs %s: "
                             "name the service's own files with --directory",
                             path, needed[i]);
        }
    }
    if (roots_overlap(s->mount, path) ||
        (mount_table_find_path(path, point, shown) &&
         strcmp(point, path) != 0)) {
        return fault_set(reterr, ST_INVALID,
                         "cannot share %s, because it overlaps a keelfs mount: "
                         "name a local path with --directory, or replace a "
                         "link to the mount by a copy",
                         path);
    }
    return ST_OK;
}

/* An agent replaces its directory by a link to a release, which a share would
 * join, and so overwrite. */
static enum status check_undeployed(const struct share_settings *s, size_t root,
                                    const char *real, struct fault *reterr)
{
    char agents[PATH_MAX];
    return path_is_within(real, path_join(share_machine_root(),
                                          "var/lib/keelfs-agent", agents))
               ? fault_set(reterr, ST_INVALID,
                           "cannot share %s, because an agent deploys it: run "
                           "'keelfs share --stop %s', or remove the agent",
                           s->roots[root].local, s->name)
               : ST_OK;
}

enum status reserved_check(const struct share_settings *s, size_t root,
                           const char *real, struct fault *reterr)
{
    const enum status st = check_local(s, real, reterr);
    return st == ST_OK ? check_undeployed(s, root, real, reterr) : st;
}
