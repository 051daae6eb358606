#include "cmd/share/conversion.h"

#include <errno.h>
#include <ftw.h>
#include <glob.h>
#include <inttypes.h>
#include <libgen.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/ctl/message.h"
#include "cmd/share/owners_monitor.h"
#include "cmd/share/roots.h"
#include "cmd/share/runner.h"
#include "cmd/share/stage.h"
#include "lib/base/file.h"
#include "lib/base/mount_table.h"
#include "lib/base/text.h"

/* A link in this directory says that the local files are out of date. */
#define SEEDED   SHARE_UNITS_DIR "/keelfs-seeded"
#define DROP_INS "/etc/systemd/system.attached"
#define BACK_MAX 20 /* failed trials in a row that are searched */

struct conversion {
    const struct share_settings *settings;
    bool is_loaded;
};

static bool is_bound(const char *directory)
{
    char point[PATH_MAX], root[PATH_MAX];
    return mount_table_find_path(directory, point, root) &&
           strcmp(point, directory) == 0;
}

bool conversion_is_bound(const struct share_settings *s)
{
    char directory[PATH_MAX];
    return roots_resolve_local(s->roots[0].local, directory, NULL) == ST_OK &&
           strcmp(directory, s->mount) != 0 && is_bound(directory);
}

bool conversion_is_due(const struct share_settings *s)
{
    char path[PATH_MAX];
    struct stat link;
    return lstat(path_join(SEEDED, s->share, path), &link) == 0 ||
           conversion_is_bound(s);
}

/* It does not access the mount, which may be dead. */
enum status conversion_unbind(const struct share_settings *s,
                              struct fault *reterr)
{
    char directory[PATH_MAX];
    const enum status st =
        roots_resolve_local(s->roots[0].local, directory, reterr);
    while (st == ST_OK && conversion_is_bound(s)) {
        if (umount2(directory, MNT_DETACH | UMOUNT_NOFOLLOW) != 0) {
            return fault_sys(reterr, errno, "cannot unmount %s", directory);
        }
    }
    return st;
}

void conversion_unorder(const char *name)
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

/* --- filling the hidden directory --- */

/* Makes each path's `tried` the local version, and the base. */
static enum status fill(struct runner *r, struct fault *reterr)
{
    struct ledger *l = &r->world.ledger;
    const struct side *local = &r->local.side;
    struct steps steps = {0};
    enum status st = local_scan(&r->local, reterr);
    ledger_each(p, l)
    {
        p->keeps_copy = true;
        if (!p->is_foreign && !entry_equal(&p->local, &p->tried)) {
            steps_add(&steps, p, &p->local, &p->tried);
        }
        ledger_agree(l, p, &p->tried);
        p->loaded = p->tried;
    }
    steps_sort(&steps);
    st = st == ST_OK
             ? stage_keep_copies(local, &steps, runner_copies(r), reterr)
             : st;
    st = st == ST_OK ? stage_prepare(local, &steps, reterr) : st;
    st = st == ST_OK ? stage_apply(local, &steps, reterr) : st;
    st = st == ST_OK ? stage_sync(local, &steps, reterr) : st;
    stage_remove(local, &steps);
    for (size_t i = 0; i < steps.count && st == ST_OK; i++) {
        const struct step *s = &steps.all[i];
        if (s->result == STEP_SKIPPED) {
            st =
                fault_set(reterr, ST_IO, "cannot replace %s%s, which is in use",
                          l->roots[0].local, s->key + 1);
        } else if (s->result == STEP_OCCUPIED) {
            rules_note_package(l, s->key, &s->to, &s->from, PACKAGE_PRISTINE);
        }
    }
    free(steps.all);
    return st;
}

static void put_past_source(const struct runner *r, int64_t revision,
                            struct buf *to)
{
    buf_clear(to);
    buf_printf(to, "%s/.keelfs/at/%" PRId64 "%s", r->source.mount, revision,
               r->world.ledger.roots[0].source + strlen(r->source.mount));
}

/* The verdict is empty if that revision is compacted. */
static struct verdict read_past_verdict(const struct runner *r,
                                        int64_t revision)
{
    scoped_buf path = {0};
    struct board past;
    put_past_source(r, revision, &path);
    board_init(&past, buf_text(&path), NULL, "");
    const struct verdict v =
        board_read(&past) == 0 ? past.verdict : (struct verdict){0};
    board_fini(&past);
    return v;
}

/* Returns the first revision at which the trial with that serial was over. */
static int64_t find_end_of_trial(const struct runner *r, uint64_t serial)
{
    int64_t low = 1, high = 0;
    scoped_buf now = {0};
    if (file_read(r->source.mount, ".keelfs/revision", &now, NULL) == ST_OK) {
        high = strtoll(buf_text(&now), NULL, 10);
    }
    while (low < high) {
        const int64_t middle = low + (high - low) / 2;
        const struct verdict v = read_past_verdict(r, middle);
        if (v.serial > serial || (v.serial == serial && v.holder[0] == '\0')) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low;
}

/* Returns the revision of the last good verdict or of the first copy, or 0. */
static int64_t find_last_good(const struct runner *r)
{
    const uint64_t last = r->world.facts.verdict.serial;
    for (uint64_t back = 1; back < last && back <= BACK_MAX; back++) {
        const int64_t revision = find_end_of_trial(r, last - back);
        const struct verdict v = read_past_verdict(r, revision);
        if (v.serial == last - back &&
            (v.outcome == OUTCOME_GOOD || v.version.names == 0)) {
            return revision;
        }
    }
    return 0;
}

/* Sets each path's `tried` to its version at that revision. */
static bool read_past(struct runner *r, int64_t revision)
{
    struct ledger *l = &r->world.ledger, old = {.roots_count = 1};
    struct source past = {.side = r->source.side};
    scoped_buf path = {0};
    put_past_source(r, revision, &path);
    old.roots[0].source = buf_text(&path);
    past.side.ledger = &old;
    const bool is_read = source_read_tree(&past) == 0 &&
                         ledger_root(&old, 0)->shared.kind == ENTRY_DIRECTORY;
    ledger_each(p, &old)
    {
        (void)ledger_get(l, p->key);
    }
    ledger_each(p, l)
    {
        p->tried = is_read ? ledger_get(&old, p->key)->shared : p->shared;
    }
    ledger_fini(&old);
    return is_read;
}

/* Sets each path's `tried`. Returns whether the service has those files. */
static bool choose_files(struct runner *r, bool is_loaded)
{
    struct ledger *l = &r->world.ledger;
    const struct facts *f = &r->world.facts;
    ledger_each(p, l)
    {
        p->tried = p->shared;
    }
    if (!outcome_is_bad(f->verdict.outcome) ||
        f->verdict.cluster != f->cluster ||
        !verdict_covers(&f->verdict, ledger_version(l))) {
        return is_loaded;
    }
    const int64_t revision = find_last_good(r);
    if (revision == 0 || !read_past(r, revision)) {
        ctl_warn("%s has a change that is held back, and the history has no "
                 "good files: correct it before the service restarts",
                 l->roots[0].local);
        return false;
    }
    ctl_note("a change is held back, so %s gets the files of revision %" PRId64,
             l->roots[0].local, revision);
    l->needs_reload = strcmp(f->verdict.machine, f->machine) == 0;
    return true;
}

static struct runner *sweeper; /* nftw() passes no argument */

/* No share replaces a backup or a repository, so those from before sharing
 * would come back, and a daemon or `git checkout` might use them. */
static int move_leftover(const char *path, const struct stat *file, int type,
                         struct FTW *at)
{
    char saved[PATH_MAX];
    static dev_t top; /* FTW_MOUNT would skip the files of an overlay */
    top = at->level == 0 ? file->st_dev : top;
    if (type == FTW_D && file->st_dev != top) {
        return FTW_SKIP_SUBTREE;
    }
    if (at->level == 0 || !name_is_scratch(path + at->base)) {
        return FTW_CONTINUE;
    }
    (void)path_join(runner_copies(sweeper), path, saved);
    const char *const words[] = {"mv", "-T",  "--backup=numbered",
                                 path, saved, NULL};
    return file_make_parents(saved, 0700, NULL) == ST_OK &&
                   child_run(&(struct child){.words = words}) == 0
               ? FTW_SKIP_SUBTREE
               : FTW_STOP;
}

static enum status move_leftovers(struct runner *r, struct fault *reterr)
{
    const char *top = r->world.ledger.roots[0].local;
    sweeper = r;
    return nftw(top, move_leftover, 16, FTW_PHYS | FTW_ACTIONRETVAL) != FTW_STOP
               ? ST_OK
               : fault_set(reterr, ST_IO,
                           "cannot move old backups from %s to %s", top,
                           runner_copies(r));
}

/* Files that the share ignores were in the source too, and are needed here. */
static enum status fill_hidden(struct runner *r, bool is_loaded,
                               struct fault *reterr)
{
    struct ledger *l = &r->world.ledger;
    const struct verdict *v = &r->world.facts.verdict;
    r->settings.ignore = "";
    r->settings.roots_count = 1;
    records_forget(&r->records);
    enum status st = runner_open(r, reterr);
    st = st == ST_OK ? runner_read(r, reterr) : st;
    if (st != ST_OK) {
        return st;
    }
    if (ledger_root(l, 0)->shared.kind != ENTRY_DIRECTORY) {
        return fault_set(reterr, ST_NOT_FOUND,
                         "%s is missing: bring it back with 'keelfs undo %s'",
                         l->roots[0].source, r->source.roots[0].key);
    }
    owners_monitor_remember(r);
    is_loaded = choose_files(r, is_loaded);
    st = move_leftovers(r, reterr);
    st = st == ST_OK ? fill(r, reterr) : st;
    if (!is_loaded) {
        ledger_root(l, 0)->loaded = *ENTRY_MISSING;
    }
    l->joined = 1;
    l->cluster = r->world.facts.cluster;
    l->verdict_serial = v->serial;
    return st == ST_OK ? records_save(&r->records, l, reterr) : st;
}

/* The child has its own mounts, so the service keeps the bind mount meanwhile.
 * Its one line of output is the cause of a failure. */
static bool fill_in_child(const void *arg)
{
    const struct conversion *c = arg;
    static struct runner runner;
    struct fault why;
    runner_init(&runner, c->settings);
    enum status st =
        unshare(CLONE_NEWNS) == 0 &&
                mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) == 0
            ? conversion_unbind(c->settings, &why)
            : fault_sys(&why, errno, "cannot create a mount namespace");
    st = st == ST_OK ? fill_hidden(&runner, c->is_loaded, &why) : st;
    if (st != ST_OK) {
        (void)dprintf(STDOUT_FILENO, "%s", why.text);
    }
    _exit(st != ST_OK);
}

/* --- the daemons --- */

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

/* Whether a process of the unit has the directory, or a file in it, open or as
 * its working directory. It would keep using the mount. */
static bool is_in_use(const char *directory, const struct unit *unit)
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

static void find_users(const struct share_settings *s, struct buf *ret)
{
    scoped_arena arena = {0};
    char directory[PATH_MAX] = "";
    struct units daemons;
    (void)!roots_resolve_local(s->roots[0].local, directory, NULL);
    (void)daemons_read(&arena, s->units, &daemons);
    for (size_t i = 0; i < daemons.count; i++) {
        if (is_in_use(directory, &daemons.all[i])) {
            daemons_add(ret, &daemons.all[i]);
        }
    }
}

/* systemd keeps them until a boot, although nothing wants them any more. */
static void stop_bound_units(const char *name)
{
    scoped_buf units = {0};
    buf_printf(&units, "keelfs-order@%s.service%c", name, 0);
    buf_printf(&units, "keelfs-reload@%s.path%c", name, 0);
    (void)systemctl_run(
        &(struct systemctl){.words = SYSTEMCTL_WORDS("stop", "--no-block"),
                            .units = &units,
                            .is_silent = true});
}

enum status conversion_run(const struct share_settings *s, bool is_loaded,
                           struct fault *reterr)
{
    scoped_buf failure = {0}, users = {0};
    const struct conversion c = {s, is_loaded};
    const struct child filler = {.words = (const char *[]){"keelfs", NULL},
                                 .prepare = fill_in_child,
                                 .arg = &c};
    if (child_await(&filler, &(struct child_await){.output = &failure}) != 0) {
        return fault_set(reterr, ST_IO, "cannot give %s local files: %s",
                         s->roots[0].local, buf_text(&failure));
    }
    find_users(s, &users);
    enum status st = file_exists(SEEDED, ".")
                         ? file_delete(SEEDED, s->share, reterr)
                         : ST_OK;
    st = st == ST_OK ? conversion_unbind(s, reterr) : st;
    if (st != ST_OK) {
        return st;
    }
    (void)rmdir(SEEDED);
    conversion_unorder(s->name);
    stop_bound_units(s->name);
    ctl_note("%s now has local files, and is no longer a bind mount",
             s->roots[0].local);
    if (users.size > 0) { /* they are ordered after this unit */
        (void)systemctl_run(&(struct systemctl){
            .words = SYSTEMCTL_WORDS("try-restart", "--no-block"),
            .units = &users});
    }
    return ST_OK;
}
