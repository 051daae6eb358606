#include "cmd/share/local_files.h"

#include <fcntl.h>
#include <glob.h>
#include <linux/mount.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "cmd/local/daemon_units.h"
#include "cmd/share/inventory.h"
#include "lib/base/file.h"
#include "lib/base/mount_table.h"
#include "lib/base/quote.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

#define LISTED_MAX 30

static void read_files(const struct share_settings *s, const char *directory,
                       struct inventory *ret)
{
    struct fault why;
    names_split(s->ignore, &ret->ignore);
    if (file_exists(directory, ".")) {
        ctl_check(inventory_scan(ret, directory, SCAN_CONTENTS, &why), &why);
    }
}

/* Returns NULL if the files are equal. Owners have their own check. */
static const char *difference(const struct share_file *local,
                              const struct share_file *shared)
{
    if (local->stat.st_mode == 0 || shared->stat.st_mode == 0) {
        return local->stat.st_mode != 0 ? "only here" : "only in the cluster";
    }
    if (memcmp(local->hash, shared->hash, SHA256_SIZE) != 0) {
        return "other contents";
    }
    return local->stat.st_mode != shared->stat.st_mode ? "another mode" : NULL;
}

size_t local_files_compare(const struct share_settings *s)
{
    struct inventory local = {0}, shared = {0};
    size_t count = 0;
    read_files(s, s->directory, &local);
    read_files(s, s->source, &shared);
    inventory_each (f, &shared) {
        (void)inventory_get(&local, f->path);
    }
    inventory_each (f, &local) {
        const char *how = difference(f, inventory_get(&shared, f->path));
        if (how != NULL && count == 0) {
            (void)printf("These local files differ from %s:\n", s->source);
        }
        if (how != NULL && ++count <= LISTED_MAX) {
            scoped_buf name = {0};
            quote_put(&name, bytes_of(f->path), QUOTE_LINE);
            (void)printf("  %s/%s (%s)\n", s->directory, buf_text(&name), how);
        }
    }
    if (count > LISTED_MAX) {
        (void)printf("  and %zu more\n", count - LISTED_MAX);
    }
    inventory_fini(&local);
    inventory_fini(&shared);
    return count;
}

/* A copy of the parent's mount lacks the mounts on it, such as a binding. */
void local_files_record_owners(const char *directory,
                               struct owners_record *record)
{
    char point[PATH_MAX], root[PATH_MAX], path[PATH_MAX];
    if (!mount_table_find_path(directory, point, root)) {
        owners_record_local(directory, record);
        return;
    }
    const char *name = safe_path_last(directory);
    (void)snprintf(path, sizeof path, "%.*s", (int)(name - directory),
                   directory);
    const int parent = (int)syscall(SYS_open_tree, AT_FDCWD, path,
                                    OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    if (parent >= 0) {
        (void)snprintf(path, sizeof path, "/proc/self/fd/%d/%s", parent, name);
        owners_record_local(path, record);
        (void)close(parent);
    }
}

static bool process_uses(const char *directory, struct bytes pid)
{
    scoped_buf pattern = {0};
    glob_t links = {0};
    bool uses = false;
    buf_printf(&pattern, "/proc/%.*s/{cwd,root,fd/*}", (int)pid.size, pid.data);
    (void)glob(buf_text(&pattern), GLOB_BRACE | GLOB_NOSORT, NULL, &links);
    for (size_t i = 0; i < links.gl_pathc; i++) {
        char target[PATH_MAX] = "";
        uses |= readlink(links.gl_pathv[i], target, sizeof target - 1) > 0 &&
                path_is_within(target, directory);
    }
    globfree(&links);
    return uses;
}

bool local_files_are_in_use(const char *directory, const struct unit *unit)
{
    /* cgroup v2, then v1 */
    static const char *const roots[] = {"/sys/fs/cgroup",
                                        "/sys/fs/cgroup/systemd"};
    const char *group = unit->control_group;
    bool is_used = false;
    for (size_t i = 0; i < count_of(roots) && group[0] != '\0'; i++) {
        char dir[PATH_MAX];
        scoped_buf pids = {0};
        if (file_read(path_join(roots[i], group, dir), "cgroup.procs", &pids,
                      NULL) != ST_OK) {
            continue;
        }
        for (const char *at = buf_text(&pids); *at != '\0' && !is_used;) {
            const struct bytes pid = {(const uint8_t *)at, strcspn(at, "\n")};
            is_used = process_uses(directory, pid);
            at += pid.size + (at[pid.size] != '\0');
        }
    }
    return is_used;
}
