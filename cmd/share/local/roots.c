#include "cmd/share/local/roots.h"

#include <stdio.h>
#include <unistd.h>

#include "cmd/local/daemon_units.h"
#include "cmd/share/local/reserved.h"
#include "lib/base/mount_table.h"
#include "lib/base/path.h"
#include "lib/base/safe_path.h"

/* Resolves as much of the path as exists, and appends the rest. */
static enum status resolve(const char *path, char ret[PATH_MAX],
                           struct fault *reterr)
{
    char reached[PATH_MAX];
    struct safe_path at;
    const enum status st =
        safe_path_walk(path, SAFE_PATH_FOR_FILES, &at, reterr);
    if (st != ST_OK) {
        return st;
    }
    const bool is_known = safe_path_of(at.directory, reached);
    (void)close(at.directory);
    if (at.rest[0] == '\0') {
        memcpy(ret, reached, PATH_MAX);
    } else {
        (void)path_join(strcmp(reached, "/") == 0 ? "" : reached, at.rest, ret);
    }
    return is_known && ret[0] != '\0'
               ? ST_OK
               : fault_set(reterr, ST_INVALID, "cannot resolve %s", path);
}

enum status roots_resolve_local(const char *path, char ret[PATH_MAX],
                                struct fault *reterr)
{
    char parent[PATH_MAX], real[PATH_MAX], target;
    const char *last = safe_path_last(path);
    if (path[0] != '/') {
        return fault_set(reterr, ST_INVALID,
                         "DIRECTORY is %s: set it with 'systemctl edit'",
                         path[0] == '\0' ? "empty" : "not absolute");
    }
    const bool is_plain =
        last[strspn(last, ".")] != '\0' && readlink(path, &target, 1) < 0;
    if (!is_plain) {
        return resolve(path, ret, reterr);
    }
    (void)snprintf(parent, sizeof parent, "%.*s", (int)(last - path), path);
    const enum status st = resolve(parent, real, reterr);
    if (st == ST_OK) {
        /* "/" ends with a slash, and so does a parent that is missing. */
        for (size_t n = strlen(real); n > 0 && real[n - 1] == '/'; n--) {
            real[n - 1] = '\0';
        }
        (void)path_join(real, last, ret);
    }
    return st;
}

bool roots_overlap(const char *one, const char *other)
{
    return path_is_within(one, other) || path_is_within(other, one);
}

static enum status check_distinct(const struct ledger *l, size_t root,
                                  bool is_source, struct fault *reterr)
{
    const char *path = is_source ? l->roots[root].source : l->roots[root].local;
    for (size_t i = 0; i < root; i++) {
        const char *other = is_source ? l->roots[i].source : l->roots[i].local;
        if (roots_overlap(path, other)) {
            return fault_set(reterr, ST_INVALID,
                             "cannot share both %s and %s, because they "
                             "overlap: name only the outer one",
                             other, path);
        }
    }
    return ST_OK;
}

enum status roots_find_local(const struct share_settings *s,
                             struct arena *arena, struct ledger *ret,
                             struct fault *reterr)
{
    char real[PATH_MAX];
    enum status st = ST_OK;
    if (s->mount[0] == '\0') {
        return fault_set(reterr, ST_INVALID,
                         "KEELFS_MOUNT is empty: set it to the mount point "
                         "with 'systemctl edit'");
    }
    ret->roots_count = s->roots_count;
    names_split(s->compiled, &ret->ignore);
    for (size_t i = 0; i < s->roots_count && st == ST_OK; i++) {
        st = roots_resolve_local(s->roots[i].local, real, reterr);
        if (st == ST_OK) {
            ret->roots[i].local = arena_text(arena, bytes_of(real));
            reserved_add_patterns(real, &ret->ignore);
            st = reserved_check(s, i, real, reterr);
        }
        st = st == ST_OK ? check_distinct(ret, i, false, reterr) : st;
    }
    return st;
}

/* No link on a keelfs mount is followed, and each lookup there is a request. */
static enum status resolve_source(const char *path, char ret[PATH_MAX],
                                  struct fault *reterr)
{
    char point[PATH_MAX], shown[PATH_MAX];
    const bool is_resolved =
        strlen(path) < PATH_MAX && strstr(path, "//") == NULL &&
        strstr(path, "/.") == NULL && mount_table_find_path(path, point, shown);
    if (is_resolved) {
        memcpy(ret, path, strlen(path) + 1);
    }
    return is_resolved ? ST_OK : resolve(path, ret, reterr);
}

enum status roots_find_sources(const struct share_settings *s, bool is_new,
                               struct arena *arena, struct ledger *ret,
                               struct fault *reterr)
{
    char real[PATH_MAX];
    enum status st = ST_OK;
    for (size_t i = 0; i < s->roots_count && st == ST_OK; i++) {
        const char *path = s->roots[i].source;
        st = is_new ? resolve(path, real, reterr)
                    : resolve_source(path, real, reterr);
        if (st == ST_OK) {
            ret->roots[i].source = arena_text(arena, bytes_of(real));
            st = check_distinct(ret, i, true, reterr);
        }
    }
    return st;
}
