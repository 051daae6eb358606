/* `keelfs uninstall`. It deletes no data, key or edited setting. */

#include <fnmatch.h>
#include <glob.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/deploy/leaders.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/message.h"
#include "cmd/local/departure.h"
#include "cmd/local/install.h"
#include "cmd/local/mount_options.h"
#include "cmd/local/units.h"
#include "cmd/setup/dropped.h"
#include "cmd/setup/guard.h"
#include "cmd/witness/commands.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

#define LINKS "/{etc,run}/systemd/system/*.{wants,requires}/"

const struct ctl_flag ctl_uninstall_flags[] = {
    {"for-packages", 0, CTL_BOOL, "false",
     "Stop all units, but keep them enabled for the packages that you install "
     "next"},
    {0}};

/* The units that someone may rely on, in the order in which they must stop. A
 * remedy that ends with a blank takes the instance's name. */
static const struct {
    const char *pattern, *remedy;
} obstacles[] = {
    {"keelfs-leader@*.service", "keelfs disable election "},
    {"keelfs-register@*.service", NULL},
    {"keelfs-render@*.service", NULL},
    {"keelfs-agent@*.service", "keelfs agent remove "},
    {"keelfs-share@*.service", "keelfs share --stop "},
    {"keelfs-mount.service*", "systemctl disable --now keelfs-mount"},
    {"keelfs.service*", "systemctl disable --now keelfs"}};

static glob_t find(const struct machine *m, const char *start, const char *end)
{
    scoped_buf pattern = {0};
    glob_t found = {0};
    buf_printf(&pattern, "%s%s%s", m->root, start, end);
    (void)glob(buf_text(&pattern), GLOB_BRACE, NULL, &found);
    return found;
}

/* --- refusing --- */

/* Adds the enabled or running units as fields, which have no duplicates. */
static void find_in_use(const struct machine *m, const char *pattern,
                        struct buf *ret)
{
    scoped_arena arena = {0};
    scoped_buf names = {0};
    struct units loaded = {0};
    glob_t links = find(m, LINKS, pattern);
    for (size_t i = 0; i < links.gl_pathc; i++) {
        fields_set(ret, basename(links.gl_pathv[i]), "");
    }
    globfree(&links);
    buf_puts(&names, pattern);
    buf_append_byte(&names, 0);
    if (m->has_systemd && !units_read(&arena, &names, &loaded)) {
        ctl_fail(CTL_ERROR, "cannot ask systemd which units run");
    }
    for (size_t i = 0; i < loaded.count; i++) {
        if (loaded.all[i].active != SYSTEMD_INACTIVE &&
            loaded.all[i].active != SYSTEMD_FAILED) {
            fields_set(ret, loaded.all[i].id, "");
        }
    }
}

/* Without the mount helper, such a line can stop the next boot. */
static bool name_fstab_mounts(const struct machine *m)
{
    char path[PATH_MAX];
    bool is_found = false;
    FILE *table = setmntent(path_join(m->root, "etc/fstab", path), "re");
    if (table == NULL) {
        return false;
    }
    for (const struct mntent *e; (e = getmntent(table)) != NULL;) {
        if (fnmatch("?(fuse.)keelfs", e->mnt_type, FNM_EXTMATCH) == 0) {
            ctl_note("/etc/fstab mounts %s: unmount it, and delete that line",
                     e->mnt_dir);
            is_found = true;
        }
    }
    (void)endmntent(table);
    return is_found;
}

static void refuse_if_in_use(const struct machine *m)
{
    bool is_in_use = name_fstab_mounts(m);
    /* Without systemd, nothing tells whether a server runs, or starts at boot.
     */
    if (!m->has_systemd && (m->is_member || m->is_mount)) {
        ctl_note("this machine belongs to a cluster: keelfs leave");
        is_in_use = true;
    }
    for (size_t i = 0; i < count_of(obstacles); i++) {
        scoped_buf units = {0};
        if (obstacles[i].remedy != NULL) {
            find_in_use(m, obstacles[i].pattern, &units);
        }
        registry_each (unit, &units) {
            const char *at = strchr(unit, '@'), *end = strrchr(unit, '.');
            const char *name = at != NULL ? at + 1 : end;
            const char *quote = strchr(name, '\\') != NULL ? "'" : "";
            const bool can_leave = at == NULL && (m->is_member || m->is_mount);
            ctl_note("%.*s is enabled or running: %s%s%.*s%s",
                     (int)(end - unit), unit,
                     can_leave ? "keelfs leave" : obstacles[i].remedy, quote,
                     (int)(end - name), name, quote);
            is_in_use = true;
        }
    }
    scoped_buf witnesses = {0};
    find_in_use(m, WITNESS_UNIT "*", &witnesses);
    if (witnesses.size > 0 && witness_is_in_use(m)) {
        ctl_note("this machine is a cluster's witness: run 'keelfs witness "
                 "remove' on a member, or, if the cluster is gone, 'systemctl "
                 "disable --now keelfs-witness' here");
        is_in_use = true;
    }
    if (is_in_use) {
        ctl_fail(CTL_ERROR, "keelfs is still in use, and nothing was removed: "
                            "take the steps above first");
    }
}

/* --- removing --- */

static void stop(const char *pattern)
{
    if (!systemctl("stop", NULL, pattern)) {
        ctl_fail(CTL_ERROR, "cannot stop %s: see \"systemctl status '%s'\"",
                 pattern, pattern);
    }
    (void)systemctl("reset-failed", NULL, pattern);
}

/* Also removes each directory that this leaves empty, except systemd's own. */
static void delete_matches(const struct machine *m, const char *start,
                           const char *end)
{
    glob_t found = find(m, start, end);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        char *name = strrchr(found.gl_pathv[i], '/');
        *name++ = '\0';
        machine_delete(found.gl_pathv[i], name);
        if (fnmatch("*.target.wants", found.gl_pathv[i], 0) != 0) {
            (void)rmdir(found.gl_pathv[i]);
        }
    }
    globfree(&found);
}

/* Removes what the units and `keelfs share` have created for systemd. */
static void delete_traces(const struct machine *m, const struct buf *units)
{
    static const char *const traces[] = {
        "system*/*.service.d/{" LEADERS_GUARD ",keelfs-share@*.conf}",
        "system/keelfs-share@*.service.d/share.conf",
        "system/keelfs-seeded/keelfs-share@*"};
    registry_each (pattern, units) {
        delete_matches(m, LINKS, pattern);
    }
    for (size_t i = 0; i < count_of(traces); i++) {
        delete_matches(m, "/etc/systemd/", traces[i]);
    }
    delete_matches(m, "/etc/",
                   "{dpkg/dpkg.cfg.d/keelfs-share,keelfs/shares/*}");
    guard_remove(m, machine_unit(true));
    guard_remove(m, machine_unit(false));
}

/* --- what remains --- */

static void add_place(const char *path, struct buf *places)
{
    registry_each (place, places) {
        if (path_is_within(path, place)) {
            return;
        }
    }
    if (access(path, F_OK) == 0) {
        buf_puts(places, path);
        buf_append_byte(places, 0);
    }
}

/* Adds a place, where it leads, and what `keelfs leave` has renamed it to. */
static void add_places(const struct machine *m, const char *path,
                       struct buf *places)
{
    char given[PATH_MAX], real[PATH_MAX];
    scoped_buf pattern = {0};
    glob_t left = {0};
    if (path[0] == '\0') {
        return;
    }
    (void)path_join(path_is_within(path, m->root) ? "" : m->root,
                    path + (path[0] == '/'), given);
    const char *place = realpath(given, real) != NULL ? real : given;
    add_place(place, places);
    buf_printf(&pattern, "%s.left-[0-9]*", place);
    (void)glob(buf_text(&pattern), 0, NULL, &left);
    for (size_t i = 0; i < left.gl_pathc; i++) {
        add_place(left.gl_pathv[i], places);
    }
    globfree(&left);
}

static void add_configured(const struct machine *m, const struct buf *settings,
                           struct buf *places)
{
    static const char *const names[] = {
        "ETCD_DATA_DIR",      "ETCD_WAL_DIR",    "KEELFS_BACKUP_DIR",
        "--backup-dir",       "KEELFS_PKI_DIR",  "ETCD_KEY_FILE",
        "ETCD_PEER_KEY_FILE", "ETCD_CONFIG_FILE"};
    struct mount_options own;
    struct fs_options options;
    struct fault why;
    for (size_t i = 0; i < count_of(names); i++) {
        add_places(m, fields_get(settings, names[i]), places);
    }
    fs_options_default(&options);
    if (mount_options_parse(fields_get(settings, "KEELFS_MOUNT_OPTIONS"), &own,
                            &options, &why) == ST_OK &&
        own.cache_dir != NULL) {
        add_places(m, own.cache_dir, places);
    }
    mount_options_fini(&own);
}

static void print_remains(const struct machine *m, const struct buf *settings)
{
    static const char *const usual[] = {
        "/etc/keelfs",           "/etc/default/keelfs",
        "/var/lib/keelfs",       "/var/backups/keelfs",
        "/var/lib/keelfs-agent", "/var/lib/keelfs-mount",
        "/var/lib/keelfs-share", WITNESS_STATE_DIR};
    char dir[PATH_MAX];
    scoped_buf places = {0}, dropped = {0};
    for (size_t i = 0; i < count_of(usual); i++) {
        add_places(m, usual[i], &places);
    }
    add_configured(m, settings, &places);
    if (file_read(departure_dir(m, dir), DROPPED_CHOICES, &dropped, NULL) ==
        ST_OK) {
        add_configured(m, &dropped, &places);
    }
    (void)puts(places.size > 0
                   ? "Data, backups, keys and settings remain in:"
                   : "No data, keys or settings remain in the usual places.");
    registry_each (place, &places) {
        (void)printf("  %s\n", place);
    }
    (void)puts("Snapshots, certificates and agents' directories that you have "
               "put elsewhere remain too.");
}

int ctl_uninstall(const struct args *a)
{
    const bool is_for_packages = args_bool(a, "for-packages");
    scoped_buf units = {0}, settings = {0};
    struct machine m;
    ctl_expect_arguments(a, 0, "'keelfs uninstall' takes no arguments");
    machine_open(&m);
    const bool is_installed = install_check_removal(&m);
    (void)settings_read(&m, SETTINGS_EFFECTIVE, &settings);
    if (!is_installed) {
        (void)puts("'keelfs install' has installed nothing on this machine.");
        print_remains(&m, &settings);
        return 0;
    }
    install_list_units(&units);
    if (!is_for_packages) {
        refuse_if_in_use(&m);
    }
    if (m.has_systemd) {
        for (size_t i = 0; i < count_of(obstacles); i++) {
            stop(obstacles[i].pattern);
        }
        registry_each (pattern, &units) {
            stop(pattern);
        }
    }
    if (!is_for_packages) {
        delete_traces(&m, &units);
    }
    install_remove(&m);
    print_remains(&m, &settings);
    return 0;
}
