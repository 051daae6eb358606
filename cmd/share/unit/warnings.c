#include "cmd/share/unit/warnings.h"

#include <glob.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/common/job.h"
#include "cmd/share/cluster/summary.h"
#include "cmd/share/files/stage.h"
#include "cmd/share/rules/obstacles.h"
#include "cmd/share/state.h"
#include "lib/base/mount_table.h"
#include "lib/base/quote.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/pki/fields.h"

#define NAMED_SIZE_MAX 500 /* bytes of a path in a text */

/* The parts that most texts need. */
struct phrases {
    struct arena arena;
    const struct runner *runner;
    const char *name;    /* of the share, or its path */
    const char *command; /* "keelfs share NAME" */
    struct buf *to;
    const char *all_paths; /* of the last name_paths(), each after a tab */
};

__attribute__((format(printf, 2, 3))) static const char *
say(struct phrases *p, const char *format, ...)
{
    char text[2048];
    scoped_buf line = {0};
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    quote_put(&line, bytes_of(text), QUOTE_LINE);
    return arena_text(&p->arena, buf_bytes(&line));
}

static const char *word(struct phrases *p, const char *text)
{
    scoped_buf quoted = {0};
    quote_shell_word(&quoted, text);
    return arena_text(&p->arena, buf_bytes(&quoted));
}

static void begin(struct phrases *p, const struct runner *r, struct buf *to)
{
    const struct share_settings *s = &r->settings;
    *p = (struct phrases){.runner = r,
                          .name = s->has_service ? s->name : s->roots[0].local,
                          .to = to};
    p->command = say(p, "keelfs share %s", word(p, p->name));
}

static void add(struct phrases *p, const char *code, const char *problem,
                const char *remedy)
{
    buf_printf(p->to, "%s\t%s\t%s\n", code, problem, remedy);
}

/* Adds a finding about the paths that name_paths() has found last. */
static void add_with_paths(struct phrases *p, const char *code,
                           const char *problem, const char *remedy)
{
    buf_printf(p->to, "%s\t%s\t%s%s\n", code, problem, remedy, p->all_paths);
}

/* Returns "PATH" or "PATH (and 3 more)" for those that pass the test, or NULL.
 */
static const char *name_paths(struct phrases *p,
                              bool (*test)(const struct share_path *),
                              const struct share_path **ret_first)
{
    const struct ledger *l = &p->runner->world.ledger;
    scoped_buf text = {0}, all = {0};
    size_t count = 0;
    ledger_each(path, l)
    {
        scoped_buf one = {0};
        if (!test(path)) {
            continue;
        }
        const bool is_only_shared = path->obstacle != OBSTACLE_NONE &&
                                    path->state != PATH_STUCK &&
                                    path->local_obstacle == OBSTACLE_NONE;
        ledger_put_path(l, path->key, is_only_shared, &one);
        buf_append_byte(&all, '\t');
        quote_put(&all, buf_bytes(&one), QUOTE_LINE);
        if (count++ == 0) {
            buf_printf(&text, "%.*s%s", NAMED_SIZE_MAX, buf_text(&one),
                       one.size > NAMED_SIZE_MAX ? "..." : "");
            *ret_first = path;
        }
    }
    p->all_paths = arena_text(&p->arena, buf_bytes(&all));
    if (count > 1) {
        buf_printf(&text, " (and %zu more)", count - 1);
    }
    return count > 0 ? arena_text(&p->arena, buf_bytes(&text)) : NULL;
}

static const char *paths(struct phrases *p,
                         bool (*test)(const struct share_path *))
{
    const struct share_path *first;
    return name_paths(p, test, &first);
}

static const char *ignoring(struct phrases *p, const char *pattern)
{
    scoped_buf text = {0};
    buf_printf(&text, "%s --ignore %s", p->command, word(p, pattern));
    return arena_text(&p->arena, buf_bytes(&text));
}

/* No pattern matches a root, such as a single shared file. */
static const char *unsharing(struct phrases *p, const struct share_path *path)
{
    const char *root = p->runner->settings.roots[key_root(path->key)].local;
    return key_rest(path->key)[0] != '\0'
               ? ignoring(p, key_rest(path->key))
               : say(p, "%s --stop --directory %s", p->command, word(p, root));
}

static const char *choice(struct phrases *p)
{
    return say(p,
               "to take the shared files: %s --reset; to give all machines "
               "this one's: %s --publish",
               p->command, p->command);
}

/* --- losing track --- */

static bool is_displaced(const struct share_path *p)
{
    return p->is_displaced;
}

static const char *describe_displaced(struct phrases *p)
{
    const struct runner *r = p->runner;
    const struct share_path *first = NULL;
    scoped_buf path = {0};
    if (name_paths(p, is_displaced, &first) == NULL) {
        return "one of its directories was replaced"; /* since the decision */
    }
    if (key_rest(first->key)[0] == '\0') {
        return say(p,
                   "%s is not the one that it has followed: it was unmounted, "
                   "covered or swapped, or a link to it has changed",
                   r->settings.roots[key_root(first->key)].local);
    }
    ledger_put_path(&r->world.ledger, first->key, false, &path);
    return say(p,
               first->identity.found == IDENTITY_MOUNT
                   ? "a mount on %s covers shared files"
                   : "the disk at %s is not mounted",
               buf_text(&path));
}

static void add_loss(struct phrases *p, const struct decision *d)
{
    static const char *const causes[] = {
        [LOST_OLD_FILES] = "its files here are older than its records",
        [LOST_OLD_LEDGER] = "its records here are older than its files",
        [LOST_TAKEN_BACK] = "another machine has undone a part of its edit",
        [LOST_OLD_CLUSTER] =
            "the cluster or its copy was restored or replaced"};
    const char *path = p->runner->world.ledger.roots[d->lost_root].local;
    const char *cause, *remedy;
    if (d->lost == LOST_LOCAL_ROOT) {
        cause = say(p, "%s is missing or empty here", path);
        remedy = say(p, "to get the shared files back: %s --reset", p->command);
    } else if (d->lost == LOST_SHARED_ROOT) {
        cause = say(p, "%s is missing or empty in the cluster", path);
        remedy = say(
            p,
            "on one machine: keelfs undo %s --all-parts; or give all machines "
            "this one's files: %s --publish",
            word(p, p->runner->source.roots[d->lost_root].key), p->command);
    } else if (d->lost == LOST_DISPLACED) {
        cause = describe_displaced(p);
        remedy = say(p, "put it back as it was; or %s", choice(p));
    } else {
        cause = causes[d->lost];
        remedy = choice(p);
    }
    add(p, SHARE_LOST_TRACK,
        say(p, "the share %s changes nothing on this machine, because %s",
            p->name, cause),
        remedy);
}

/* --- failures --- */

static bool is_incoming(const struct share_path *p)
{
    return p->state == PATH_INCOMING || p->state == PATH_MERGED;
}

/* Describes a difference on this machine. `files` is from name_paths(). */
static struct share_problem problem_of(const struct phrases *p,
                                       enum share_difference kind,
                                       const char *files)
{
    struct share_problem problem = {
        .kind = kind, .share = p->runner->settings.name, .files = files};
    summary_find_cause(&p->runner->world, &problem);
    return problem;
}

static void add_problem(struct phrases *p, const struct share_problem *problem)
{
    add_with_paths(p, share_difference_code(problem->kind),
                   share_problem_text(&p->arena, problem),
                   share_problem_fix(&p->arena, problem));
}

static void add_own_failure(struct phrases *p)
{
    const struct share_world *w = &p->runner->world;
    const char *edits = paths(p, path_has_edit);
    if (edits != NULL && (outcome_is_bad(w->ledger.own_failure.outcome) ||
                          w->decision.is_known_bad)) {
        const struct share_problem problem =
            problem_of(p, DIFFERENCE_HELD, edits);
        add_problem(p, &problem);
    }
}

static void add_other_failures(struct phrases *p)
{
    const struct trial_attrs *attrs = &p->runner->source.attrs;
    size_t i = 0;
    while (i < attrs->others_count && attrs->others[i].failed.count == 0) {
        i++;
    }
    if (i < attrs->others_count) {
        struct share_problem problem = {.kind = DIFFERENCE_HELD,
                                        .share = p->runner->settings.name,
                                        .machines = attrs->others[i].machine};
        (void)share_problem_parse(&p->arena, trial_attrs_value(attrs, i),
                                  &problem);
        problem.judge = NULL; /* the record has failed versions */
        add(p, SHARE_HELD_BACK, share_problem_text(&p->arena, &problem),
            say(p, "%s; if %s is gone for good, here: %s --publish",
                share_problem_fix(&p->arena, &problem), problem.machines,
                p->command));
    }
}

static void add_shared_failure(struct phrases *p)
{
    const struct runner *r = p->runner;
    const struct share_world *w = &r->world;
    const enum outcome own = w->ledger.shared_failure.outcome;
    const char *incoming = paths(p, is_incoming);
    const bool has_bad_verdict =
        w->decision.judged == FILES_BAD &&
        (incoming != NULL || w->decision.state != SHARE_IDLE);
    if (has_bad_verdict || (outcome_is_bad(own) && incoming != NULL)) {
        const struct share_path *suspect;
        struct share_problem problem =
            problem_of(p, DIFFERENCE_EARLIER,
                       incoming != NULL ? incoming : w->ledger.roots[0].source);
        problem.suspect = suspects_name(&r->suspects, &w->ledger, &r->source,
                                        &p->arena, &suspect);
        add_problem(p, &problem);
    } else if (outcome_is_bad(own)) {
        add(p, SHARE_HELD_BACK,
            say(p,
                "the shared service %s has the shared files, but on this "
                "machine %s",
                p->name, outcome_text(own)),
            say(p,
                "for the cause: journalctl -u keelfs-share@%s; correct the "
                "files, or after another repair: %s --reset",
                word(p, p->runner->settings.name), p->command));
    }
}

/* --- single paths --- */

static bool may_have_own_writes(const struct share_path *p)
{
    return p->state == PATH_CONFLICT &&
           (p->own.is_unclear || p->own.is_entangled);
}

static bool is_in_conflict(const struct share_path *p)
{
    return p->state == PATH_CONFLICT && !may_have_own_writes(p);
}

static bool is_edited_by_package(const struct share_path *p)
{
    return p->package == PACKAGE_EDITED;
}

static bool is_open(const struct share_path *p)
{
    return p->state == PATH_BUSY && p->is_open;
}

static bool keeps_changing(const struct share_path *p)
{
    return p->state == PATH_BUSY && p->hold >= HOLD_LONG;
}

static void add_difference(struct phrases *p, enum share_difference kind,
                           const char *names, const struct share_path *first)
{
    const struct share_problem problem = problem_of(p, kind, names);
    add_with_paths(
        p, share_difference_code(kind), share_problem_text(&p->arena, &problem),
        say(p, "%s; if each machine needs its own, on all: %s",
            share_problem_fix(&p->arena, &problem), unsharing(p, first)));
}

static void add_differences(struct phrases *p)
{
    const struct share_path *first;
    const char *names = name_paths(p, is_in_conflict, &first);
    if (names != NULL) {
        add_difference(p, DIFFERENCE_CONFLICT, names, first);
    }
    names = paths(p, may_have_own_writes);
    if (names != NULL) {
        add_with_paths(
            p, SHARE_CONFLICT,
            say(p,
                "a change to %s of the shared service %s stays on this "
                "machine, because it cannot be told from what the daemon has "
                "written",
                names, p->name),
            choice(p));
    }
    names = name_paths(p, is_edited_by_package, &first);
    if (names != NULL) {
        add_difference(p, DIFFERENCE_LOCAL, names, first);
    }
}

static void add_busy_files(struct phrases *p)
{
    const struct memory *m = &p->runner->world.memory;
    const struct share_path *first;
    const char *names = name_paths(p, keeps_changing, &first);
    if (names != NULL) {
        const bool is_new = first->scanned.suspect == SUSPECT_NAME;
        add_with_paths(
            p, SHARE_BUSY_FILE,
            say(p,
                "%s %s of the shared service %s %s, so that is neither loaded "
                "nor shared",
                is_new ? "new files such as" : "the file", names, p->name,
                is_new ? "keep appearing" : "keeps changing"),
            say(p,
                "if the service does that, on each machine: %s; otherwise "
                "touch "
                "the file, or for a script's frequent edits use --no-trial",
                is_new ? ignoring(p, "PATTERN") : unsharing(p, first)));
    }
    names = name_paths(p, is_open, &first);
    if (names != NULL && job_now_ns() - m->writing_ns >= WRITER_NS) {
        add_with_paths(
            p, SHARE_BUSY_FILE,
            say(p,
                "a program has %s of the shared service %s open for writing, "
                "so that is neither shared nor replaced",
                names, p->name),
            say(p,
                "end that program; if it is the service, on each machine: %s",
                unsharing(p, first)));
    }
}

static bool is_cut_short(const struct share_path *p)
{
    return p->state == PATH_BUSY && path_may_be_cut_short(p);
}

static void add_cut_files(struct phrases *p)
{
    const char *names = paths(p, is_cut_short);
    if (names != NULL) {
        add_with_paths(
            p, SHARE_BUSY_FILE,
            say(p,
                "a full disk or a power failure may have cut short %s of the "
                "shared service %s, so that is neither shared nor replaced",
                names, p->name),
            say(p,
                "if the disk is full, free some space; write the file again, "
                "or touch it if it is whole; to take the shared files: %s "
                "--reset",
                p->command));
    }
}

/* --- paths that are not carried --- */

static bool is_too_large(const struct share_path *p)
{
    return p->obstacle == OBSTACLE_SIZE;
}

static bool is_immutable(const struct share_path *p)
{
    return p->obstacle == OBSTACLE_IMMUTABLE;
}

static bool is_in_subvolume(const struct share_path *p)
{
    return p->obstacle == OBSTACLE_SUBVOLUME;
}

static bool is_too_deep(const struct share_path *p)
{
    return p->obstacle == OBSTACLE_DEPTH;
}

static bool has_reserved_name(const struct share_path *p)
{
    return p->obstacle == OBSTACLE_NAME;
}

static bool has_set_id_bit(const struct share_path *p)
{
    return p->obstacle == OBSTACLE_SET_ID;
}

static void add_obstacle(struct phrases *p,
                         bool (*test)(const struct share_path *),
                         const char *problem, const char *remedy)
{
    const struct share_path *first;
    const char *names = name_paths(p, test, &first);
    if (names != NULL) {
        const struct ledger *l = &p->runner->world.ledger;
        const bool is_root = key_rest(first->key)[0] == '\0';
        const char *pattern = first->obstacle == OBSTACLE_DEPTH
                                  ? "DIRECTORY"
                                  : key_rest(first->key);
        add_with_paths(
            p, SHARE_NOT_CARRIED,
            say(p, "%s of the shared service %s %s", names, p->name, problem),
            is_root ? say(p, "%s; or stop sharing it: %s --stop --directory %s",
                          remedy, p->command,
                          word(p, l->roots[key_root(first->key)].local))
                    : say(p, "%s; or leave it out on each machine: %s", remedy,
                          ignoring(p, pattern)));
    }
}

static void add_obstacles(struct phrases *p)
{
    const uint64_t size_max = p->runner->world.ledger.size_max;
    add_obstacle(
        p, is_too_large,
        say(p,
            "is only on this machine, because a file in the cluster may have "
            "at most %.3g MiB",
            (double)(size_max != 0 ? size_max : SIDE_SIZE_MAX) / (1 << 20)),
        say(p,
            "move it elsewhere; or raise the members' --max-value-bytes, which "
            "allows up to %zu MiB",
            SIDE_SIZE_MAX >> 20));
    add_obstacle(p, is_immutable,
                 "does not get the shared version, because it or its directory "
                 "is immutable or append-only on this machine",
                 "find that with lsattr, and remove it with chattr -ia");
    add_obstacle(p, is_in_subvolume,
                 "does not get the shared version, because it is in a btrfs "
                 "subvolume below the shared directory on this machine",
                 "replace the subvolume with an ordinary directory");
    add_obstacle(p, is_too_deep,
                 say(p,
                     "is not carried, because a shared path must be less than "
                     "%d levels deep, and have at most %d bytes",
                     SHARE_DEPTH_MAX, SHARE_LENGTH_MAX),
                 "move it up, or remove it");
    add_obstacle(p, has_reserved_name,
                 "is not carried, because the mount reserves that name",
                 "rename it");
    add_obstacle(p, has_set_id_bit,
                 "is carried without its set-user-ID or set-group-ID bit, and "
                 "a received version drops that bit",
                 "remove the bit with chmod ug-s");
}

/* --- edits that are not published --- */

static bool is_edited(const struct share_path *p)
{
    return p->state == PATH_EDITED;
}

static void add_unpublished(struct phrases *p)
{
    const struct runner *r = p->runner;
    const char *edits = paths(p, is_edited);
    const bool is_standby = r->world.decision.may_be_standby;
    if (edits == NULL || (!is_standby && r->unpublished.text[0] == '\0')) {
        return;
    }
    add_with_paths(
        p, SHARE_STALLED,
        say(p,
            "the edit of %s of the shared service %s is only on this machine: "
            "%s",
            edits, p->name,
            is_standby ? "the cluster may be a standby" : r->unpublished.text),
        is_standby
            ? say(p,
                  "make it on the primary, and run here: %s --reset; if "
                  "this is no standby: %s --publish",
                  p->command, p->command)
            : say(p, "remove the cause, or take the edit back: %s --reset",
                  p->command));
}

static void add_incomplete(struct phrases *p)
{
    const struct share_world *w = &p->runner->world;
    const bool is_waiting = w->decision.state == SHARE_WAITING ||
                            w->decision.state == SHARE_WRITING;
    if (w->facts.mark[0] != '\0' && !is_waiting) {
        add(p, SHARE_STALLED,
            say(p,
                "%s has published only a part of an edit of the shared service "
                "%s, so no other machine gets or shares changes",
                w->facts.mark, p->name),
            say(p,
                "let the share on %s finish; or give all machines this one's "
                "files: %s --publish",
                w->facts.mark, p->command));
    }
}

/* Also sets the summary in the share's state. */
static void add_failures(struct runner *r, struct phrases *p)
{
    scoped_buf summary = {0};
    const size_t start = p->to->size;
    add_own_failure(p);
    const bool has_failed_edit = p->to->size > start;
    if (!has_failed_edit) {
        add_other_failures(p);
    }
    const size_t end = p->to->size;
    add_shared_failure(p);
    if (!has_failed_edit && end > start && p->to->size == end) {
        buf_puts(&summary, SUMMARY_BYSTANDER);
    }
    summary_put_files(&summary, &r->world, &r->source, &r->suspects,
                      READERS_LOCAL);
    fields_set(&r->state, "summary", buf_text(&summary));
}

void warnings_of_decision(struct runner *r, struct buf *to)
{
    const struct decision *d = &r->world.decision;
    struct phrases p;
    begin(&p, r, to);
    if (d->state != SHARE_UNINSTALLED) {
        add_incomplete(&p); /* first, because it keeps --reset from working */
    }
    if (d->state == SHARE_LOST) {
        add_loss(&p, d);
    } else if (d->state != SHARE_UNINSTALLED) {
        add_failures(r, &p);
        add_differences(&p);
        add_busy_files(&p);
        add_cut_files(&p);
        add_unpublished(&p);
        add_obstacles(&p);
    }
    arena_fini(&p.arena);
}

void warnings_of_stall(const struct runner *r, const char *cause,
                       const char *remedy, struct buf *to)
{
    struct phrases p;
    begin(&p, r, to);
    add(&p, SHARE_STALLED,
        say(&p,
            "the service %s neither gets nor shares changes on this machine: "
            "%s",
            p.name, cause),
        say(&p, "%s", remedy));
    arena_fini(&p.arena);
}

void warnings_of_reads(const struct runner *r, const struct buf *unshared,
                       struct buf *to)
{
    struct phrases p;
    begin(&p, r, to);
    registry_each (path, unshared) {
        add(&p, SHARE_NOT_CARRIED,
            say(&p,
                "the service %s reads %s, which this machine does not share",
                p.name, path),
            say(&p,
                "share it again as the other machines do, or run '%s --stop "
                "--directory %s'",
                p.command, word(&p, path)));
    }
    arena_fini(&p.arena);
}

void warnings_of_pause(const struct runner *r, struct buf *to)
{
    struct phrases p;
    begin(&p, r, to);
    add(&p, SHARE_PAUSED,
        say(&p,
            "the share %s has been paused for over an hour on this machine, "
            "which misses the other machines' changes meanwhile",
            p.name),
        say(&p,
            "to see the edits: %s --diff; to try and share them: %s --publish; "
            "to drop them: %s --reset",
            p.command, p.command, p.command));
    arena_fini(&p.arena);
}

void warnings_of_forgotten_path(const struct runner *r, const char *path,
                                struct buf *to)
{
    struct phrases p;
    begin(&p, r, to);
    add(&p, SHARE_LACKS_PATH,
        say(&p,
            "other machines have %s in the share of %s, but this one does not, "
            "so it misses that path's changes",
            path, p.name),
        say(&p,
            "to add it here too: %s --directory %s; to leave it out for good: "
            "%s --stop --directory %s",
            p.command, word(&p, path), p.command, word(&p, path)));
    arena_fini(&p.arena);
}

/* --- containers --- */

/* A replaced file was last in a stage, and the table shows that name. */
static bool find_stale_mount(const struct ledger *l, const char *table,
                             struct buf *ret)
{
    char *line = NULL;
    size_t capacity = 0;
    FILE *file = fopen(table, "re");
    struct mount_entry mount;
    while (file != NULL && ret->size == 0 &&
           getline(&line, &capacity, file) > 0) {
        if (strstr(line, "keelfs-stage-") == NULL ||
            !mount_entry_parse(line, &mount)) {
            continue;
        }
        for (size_t i = 0; i < l->roots_count && ret->size == 0; i++) {
            scoped_buf stage = {0};
            buf_printf(&stage, "/" STAGE_PREFIX "%.100s/",
                       safe_path_last(l->roots[i].local));
            if (strstr(mount.root, buf_text(&stage)) != NULL) {
                buf_puts(ret, mount.point);
            }
        }
    }
    free(line);
    if (file != NULL) {
        (void)fclose(file);
    }
    return ret->size > 0;
}

/* Processes with the same mount namespace and root have the same table. `seen`
 * has the hashes of those pairs. */
static bool is_new_table(const char *table, struct buf *seen)
{
    static const char *const links[] = {"ns/mnt", "root"};
    const int size = (int)(safe_path_last(table) - table);
    scoped_buf pair = {0};
    for (size_t i = 0; i < count_of(links); i++) {
        char path[64], target[PATH_MAX];
        (void)snprintf(path, sizeof path, "%.*s%s", size, table, links[i]);
        const ssize_t count = readlink(path, target, sizeof target);
        if (count < 0) {
            return true;
        }
        write_sized(&pair, (struct bytes){(uint8_t *)target, (size_t)count});
    }
    const uint64_t hash = hash_of(buf_bytes(&pair));
    for (size_t at = 0; at < seen->size; at += sizeof hash) {
        if (get_u64(seen->data + at) == hash) {
            return false;
        }
    }
    write_u64(seen, hash);
    return true;
}

void warnings_of_mounts(const struct runner *r, struct buf *to)
{
    scoped_buf point = {0}, seen = {0};
    glob_t tables = {0};
    struct phrases p;
    begin(&p, r, to);
    (void)glob("/proc/[0-9]*/mountinfo", GLOB_NOSORT, NULL, &tables);
    for (size_t i = 0; i < tables.gl_pathc && point.size == 0; i++) {
        const char *table = tables.gl_pathv[i];
        if (is_new_table(table, &seen) &&
            find_stale_mount(&r->world.ledger, table, &point)) {
            add(&p, SHARE_STALE_MOUNT,
                say(&p,
                    "process %ld has a replaced file of the shared service %s "
                    "mounted at %s, and still sees the earlier contents",
                    strtol(table + strlen("/proc/"), NULL, 10), p.name,
                    buf_text(&point)),
                "restart its container; to follow changes, mount the file's "
                "directory instead");
        }
    }
    globfree(&tables);
    arena_fini(&p.arena);
}
