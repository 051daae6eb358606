/* Both kinds of notes are stored as ledgers:
 *
 *   before-dpkg   revision: dpkg's process; base: the files; package: which of
 *                 them are edited; keeps_copy: which are links into /usr;
 *                 accounts and cluster: the hashes of the owners' and their
 *                 dependents' states; has_had_service: the service is installed
 *   packaged-N    base and packaged: a path before and after; has_had_service:
 *                 false if the service has been removed */

#include "cmd/share/local/packages.h"

#include <fcntl.h>
#include <glob.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/ctl/message.h"
#include "cmd/share/daemons.h"
#include "cmd/share/local/local_scan.h"
#include "cmd/share/local/package_states.h"
#include "cmd/share/state.h"
#include "lib/base/file.h"
#include "lib/base/hash/md5.h"
#include "lib/base/path.h"
#include "lib/base/quote.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

#define HOOKS_DIR "/etc/dpkg/dpkg.cfg.d"
#define HOOKS     "keelfs-share"
#define DATABASE  "/var/lib/dpkg"
#define BEFORE    "before-dpkg"
#define NOTE      "packaged-"

static const char *on_machine(const char *path, char ret[PATH_MAX])
{
    (void)snprintf(ret, PATH_MAX, "%s%s", share_machine_root(), path);
    return ret;
}

/* --- the hooks' file --- */

/* A hook that fails would stop dpkg. */
void packages_add_hooks(void)
{
    char dir[PATH_MAX];
    scoped_buf program = {0}, text = {0};
    struct fault why;
    quote_shell_word(&program, child_self());
    buf_puts(&text, "# 'keelfs share' uses these hooks to tell a package's "
                    "changes from edits.\n");
    buf_printf(&text,
               "pre-invoke=[ ! -x %s ] || %s sharing before-dpkg $PPID || :\n"
               "post-invoke=[ ! -x %s ] || %s sharing after-dpkg $PPID || :\n",
               buf_text(&program), buf_text(&program), buf_text(&program),
               buf_text(&program));
    if (file_exists(on_machine(HOOKS_DIR, dir), ".") &&
        file_write(dir, HOOKS, 0644, buf_bytes(&text), &why) != ST_OK) {
        ctl_warn("%s, so a package's changes are shared like edits", why.text);
    }
}

void packages_remove_hooks(void)
{
    char path[PATH_MAX];
    glob_t ledgers = {0};
    if (glob(on_machine(SHARE_RECORDS_DIR "/*/" RECORDS_LEDGER, path), 0, NULL,
             &ledgers) == GLOB_NOMATCH) {
        (void)unlink(on_machine(HOOKS_DIR "/" HOOKS, path));
    }
    globfree(&ledgers);
}

/* --- looking at the files --- */

static bool has_md5(const struct side *local, const char *key, const char *sum)
{
    scoped_place at = side_place(local, key);
    scoped_buf contents = {0}, text = {0};
    uint8_t digest[MD5_SIZE];
    const int fd = side_open(at.directory, at.name,
                             O_RDONLY | O_NONBLOCK | O_NOCTTY, key[1] == '\0');
    const bool is_read = fd >= 0 &&
                         file_read_rest(fd, &contents, SIDE_SIZE_MAX) == 0 &&
                         md5(buf_bytes(&contents), digest);
    (void)close(fd);
    for (size_t i = 0; is_read && i < MD5_SIZE; i++) {
        buf_printf(&text, "%02x", digest[i]);
    }
    return is_read && strncmp(sum, buf_text(&text), text.size) == 0;
}

/* Returns NULL for a path that the ledger lacks. */
static struct share_path *find_path(struct ledger *l, const char *path)
{
    for (size_t i = 0; i < l->roots_count; i++) {
        scoped_buf key = {0};
        if (path_is_within(path, l->roots[i].local)) {
            buf_printf(&key, "%c%s", (int)('A' + i),
                       path + strlen(l->roots[i].local));
            return (void *)omap_find(&l->paths, buf_bytes(&key));
        }
    }
    return NULL;
}

/* The line is "PATH MD5 [FLAG...]". */
static void note_conffile(const struct side *local, const char *line)
{
    scoped_buf path = {0};
    const char *sum = strchrnul(line, ' ');
    buf_printf(&path, "%.*s", (int)(sum - line), line);
    struct share_path *p = find_path(local->ledger, buf_text(&path));
    if (p != NULL && *sum != '\0' && p->local.kind == ENTRY_FILE &&
        has_md5(local, p->key, sum + 1)) {
        p->package = PACKAGE_PRISTINE;
    }
}

/* A link that leads to an edited file, such as a renewed certificate's, must be
 * reported and published with that file. */
static void note_link(struct ledger *l, struct share_path *link)
{
    scoped_buf path = {0};
    char target[PATH_MAX];
    ledger_put_path(l, link->key, false, &path);
    const struct share_path *p =
        realpath(buf_text(&path), target) != NULL ? find_path(l, target) : NULL;
    const ssize_t size = readlink(buf_text(&path), target, sizeof target - 1);
    target[size > 0 ? size : 0] = '\0';
    link->keeps_copy =
        p == NULL && path_is_within(target + strspn(target, "./"), "usr");
    if (p != NULL && p->package == PACKAGE_EDITED) {
        link->package = PACKAGE_EDITED;
    }
}

/* Returns "" if the settings cannot be read. */
static const char *units_of(struct arena *arena, const char *share)
{
    scoped_buf variables = {0};
    return share_settings_load(share, &variables)
               ? arena_text(
                     arena,
                     bytes_of(
                         share_settings_of(arena, share, &variables).units))
               : "";
}

/* Gives an empty ledger the roots of `like`, and reads their files. */
static bool look(const struct ledger *like, const char *share,
                 struct ledger *ret)
{
    scoped_arena arena = {0};
    struct local_scan scan = {.side = {.ledger = ret}, .events = -1};
    const char *units = units_of(&arena, share);
    memcpy(ret->roots, like->roots, sizeof ret->roots);
    ret->roots_count = like->roots_count;
    if (ret->roots_count == 0 || local_scan(&scan, NULL) != ST_OK) {
        return false;
    }
    ledger_each(p, ret)
    {
        p->base = p->loaded = p->shared = p->packaged = p->local;
        p->package =
            p->local.kind == ENTRY_FILE ? PACKAGE_EDITED : PACKAGE_PRISTINE;
    }
    struct package_states states = package_states_read(ret, units);
    ret->accounts = states.owners;
    ret->cluster = states.dependents;
    registry_each (line, &states.conffiles) {
        note_conffile(&scan.side, line);
    }
    buf_fini(&states.conffiles);
    ledger_each(p, ret)
    {
        if (p->local.kind == ENTRY_LINK) {
            note_link(ret, p);
        }
    }
    ret->has_had_service = units[0] == '\0' || daemons_are_installed(units);
    return true;
}

/* --- the hooks --- */

static bool is_dpkg(int64_t pid)
{
    scoped_buf dir = {0}, name = {0};
    buf_printf(&dir, "/proc/%" PRId64, pid);
    return file_read(buf_text(&dir), "comm", &name, NULL) == ST_OK &&
           strcmp(buf_text(&name), "dpkg\n") == 0;
}

/* Returns the process of the dpkg that has left a note, or 0. */
static int64_t find_dpkg(const struct records *r)
{
    scoped_arena arena = {0};
    struct ledger before = {0};
    (void)!records_read_ledger(r, BEFORE, &arena, &before, NULL);
    ledger_fini(&before);
    return before.revision;
}

/* A maintainer script may run dpkg too, as for another root directory. */
void packages_before(const char *share, pid_t dpkg)
{
    scoped_arena arena = {0};
    struct records r;
    struct ledger stored = {0}, before = {.revision = dpkg};
    struct fault why;
    records_init(&r, share);
    if (is_dpkg(find_dpkg(&r))) {
        return;
    }
    packages_after(share, 0); /* an earlier dpkg may have been killed */
    if (records_read_ledger(&r, RECORDS_LEDGER, &arena, &stored, NULL) ==
            ST_OK &&
        look(&stored, share, &before) &&
        records_write_ledger(&r, BEFORE, &before, &why) != ST_OK) {
        ctl_warn("%s, so a package's changes are shared like edits", why.text);
    }
    ledger_fini(&stored);
    ledger_fini(&before);
}

/* Without a database, any package may have changed the files. */
static bool have_owners_changed(const struct ledger *before,
                                const struct ledger *after)
{
    return before->accounts != after->accounts || after->accounts == 0;
}

/* Whether the path is, or lies in, a directory that has come or gone. */
static bool is_in_other_directory(struct ledger *before, struct ledger *after,
                                  const struct share_path *p)
{
    bool is = false;
    for (; p != NULL && !is; p = ledger_parent(after, p)) {
        const uint32_t old = ledger_get(before, p->key)->base.kind,
                       now = p->packaged.kind;
        is = (old == ENTRY_NONE && now == ENTRY_DIRECTORY) ||
             (old == ENTRY_DIRECTORY && now == ENTRY_NONE);
    }
    return is;
}

/* Apart from the owners, a module's package links its file in /usr into the
 * share, and postgresql-17 creates and removes a directory for its version. */
static bool is_by_package(struct ledger *before, struct ledger *after,
                          const struct share_path *p)
{
    const struct share_path *old = ledger_get(before, p->key);
    const bool is_module = (old->keeps_copy || old->base.kind == ENTRY_NONE) &&
                           (p->keeps_copy || p->packaged.kind == ENTRY_NONE);
    const bool have_dependents_changed = before->cluster != after->cluster;
    return have_owners_changed(before, after) || is_module ||
           (have_dependents_changed && is_in_other_directory(before, after, p));
}

/* Leaves only the paths in `after` that packages have changed. */
static void compare(struct ledger *before, struct ledger *after)
{
    ledger_each(p, before)
    {
        (void)ledger_get(after, p->key);
    }
    ledger_each(p, after)
    {
        const struct share_path *old = ledger_get(before, p->key);
        const bool is_edited =
            p->package == PACKAGE_EDITED || old->package == PACKAGE_EDITED;
        p->base = p->loaded = p->shared = old->base;
        p->package = is_edited ? PACKAGE_EDITED : PACKAGE_PRISTINE;
        if (entry_equal(&p->base, &p->packaged) ||
            !is_by_package(before, after, p)) {
            p->base = p->loaded = p->shared = p->local = *ENTRY_MISSING;
            p->is_foreign = false;
        }
    }
    ledger_prune(after);
    after->has_had_service |= !before->has_had_service;
}

static bool is_news(const struct ledger *note)
{
    return note->paths.count > 0 || !note->has_had_service;
}

static void find_notes(const struct records *r, glob_t *ret)
{
    char pattern[PATH_MAX];
    (void)glob(path_join(r->directory, NOTE "*[0-9]", pattern), GLOB_NOESCAPE,
               NULL, ret);
}

static enum status add_note(const struct records *r, const struct ledger *note,
                            struct fault *reterr)
{
    scoped_buf name = {0};
    glob_t notes = {0};
    find_notes(r, &notes);
    const char *last = notes.gl_pathc > 0
                           ? strrchr(notes.gl_pathv[notes.gl_pathc - 1], '-')
                           : "-0";
    buf_printf(&name, NOTE "%010llu", strtoull(last + 1, NULL, 10) + 1);
    globfree(&notes);
    return records_write_ledger(r, buf_text(&name), note, reterr);
}

void packages_after(const char *share, pid_t dpkg)
{
    scoped_arena arena = {0};
    struct records r;
    struct ledger before = {0}, after = {0};
    struct fault why;
    records_init(&r, share);
    const int64_t first = find_dpkg(&r);
    if (!file_exists(r.directory, BEFORE) ||
        (first != dpkg && is_dpkg(first))) {
        return;
    }
    if (records_read_ledger(&r, BEFORE, &arena, &before, NULL) == ST_OK &&
        look(&before, share, &after)) {
        compare(&before, &after);
        if (is_news(&after) && add_note(&r, &after, &why) != ST_OK) {
            ctl_warn("%s, so a package's changes are shared like edits",
                     why.text);
        }
    }
    (void)!file_delete(r.directory, BEFORE, NULL);
    (void)!share_message_send(share, SHARE_PACKAGED, "", NULL);
    ledger_fini(&before);
    ledger_fini(&after);
}

/* --- the share's part --- */

/* apt holds this lock between its runs of dpkg. */
static bool is_frontend_locked(void)
{
    char path[PATH_MAX];
    struct flock lock = {.l_type = F_WRLCK};
    const int fd =
        open(on_machine(DATABASE "/lock-frontend", path), O_RDONLY | O_CLOEXEC);
    const bool is_locked =
        fd >= 0 && fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    (void)close(fd);
    return is_locked;
}

bool packages_are_changing(const struct records *r, const char *share)
{
    if (is_frontend_locked()) {
        return true;
    }
    if (file_exists(r->directory, BEFORE)) {
        if (is_dpkg(find_dpkg(r))) {
            return true;
        }
        packages_after(share, 0);
    }
    return false;
}

/* Between two runs of dpkg, or before apt's first one, only a package that is
 * half installed matters. A share without a ledger has no hooks, and waits. */
bool packages_interfere(const struct records *r, const char *share)
{
    scoped_arena arena = {0};
    struct ledger stored = {0}, now = {0};
    const bool is_running = file_exists(r->directory, BEFORE);
    bool does = records_read_ledger(r, is_running ? BEFORE : RECORDS_LEDGER,
                                    &arena, &stored, NULL) != ST_OK;
    if (!does && !is_running) {
        struct package_states states =
            package_states_read(&stored, units_of(&arena, share));
        does = states.is_unfinished || states.owners == 0;
        buf_fini(&states.conffiles);
    } else if (!does && look(&stored, share, &now)) {
        compare(&stored, &now);
        does = have_owners_changed(&stored, &now) ||
               stored.cluster != now.cluster || is_news(&now);
    } else {
        does = true;
    }
    ledger_fini(&stored);
    ledger_fini(&now);
    return does;
}

/* A run that has just ended has left its note before that. */
bool packages_have_interfered(const struct records *r, const char *share)
{
    glob_t notes = {0};
    if (packages_are_changing(r, share) && packages_interfere(r, share)) {
        return true;
    }
    find_notes(r, &notes);
    const bool has_notes = notes.gl_pathc > 0;
    globfree(&notes);
    return has_notes;
}

enum status packages_take_notes(struct records *r, struct ledger *l,
                                struct fault *reterr)
{
    glob_t notes = {0};
    enum status st = ST_OK;
    find_notes(r, &notes);
    for (size_t i = 0; i < notes.gl_pathc && st == ST_OK; i++) {
        scoped_arena arena = {0};
        const char *name = safe_path_last(notes.gl_pathv[i]);
        struct ledger note = {.roots_count = l->roots_count};
        memcpy(note.roots, l->roots, sizeof note.roots);
        if (records_read_ledger(r, name, &arena, &note, NULL) == ST_OK) {
            ledger_each(p, &note)
            {
                rules_note_package(l, p->key, &p->base, &p->packaged,
                                   p->package);
            }
            rules_note_packaging(l, !note.has_had_service);
        }
        ledger_fini(&note);
        st = records_save(r, l, reterr);
        st = st == ST_OK ? file_delete(r->directory, name, reterr) : st;
    }
    globfree(&notes);
    return st;
}
