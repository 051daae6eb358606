/* Both kinds of notes are stored as ledgers:
 *
 *   before-dpkg   revision: dpkg's process; base: the files; package: which of
 *                 them are edited; keeps_copy: which are links to others;
 *                 accounts: a hash of the states of the packages with conffiles
 *                 there; has_had_service: the service is installed
 *   packaged-N    base and packaged: a path before and after; has_had_service:
 *                 false if the service has been removed */

#include "cmd/share/local/packages.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <glob.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/ctl/message.h"
#include "cmd/share/daemons.h"
#include "cmd/share/local/local_scan.h"
#include "cmd/share/state.h"
#include "lib/base/file.h"
#include "lib/base/hash/md5.h"
#include "lib/base/path.h"
#include "lib/base/quote.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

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

/* A conffile's line in dpkg's database is " PATH MD5 [FLAG...]". Returns
 * whether that path is the share's, even if the file is missing. */
static bool note_conffile(const struct side *local, char *line)
{
    const char *path = strsep(&line, " ");
    struct share_path *p = find_path(local->ledger, path);
    bool is_shared = false;
    for (size_t i = 0; i < local->ledger->roots_count; i++) {
        is_shared |= path_is_within(path, local->ledger->roots[i].local);
    }
    if (p != NULL && line != NULL && p->local.kind == ENTRY_FILE &&
        has_md5(local, p->key, line)) {
        p->package = PACKAGE_PRISTINE;
    }
    return is_shared;
}

/* Returns a hash of the states of the packages that have conffiles there. */
static uint64_t note_conffiles(const struct side *local)
{
    char path[PATH_MAX], *line = NULL;
    size_t capacity = 0;
    scoped_buf state = {0}, all = {0};
    FILE *database = fopen(on_machine(DATABASE "/status", path), "re");
    while (database != NULL && getline(&line, &capacity, database) > 0) {
        if (line[0] == '\n') {
            buf_clear(&state);
        } else if (strncmp(line, " /", 2) == 0) {
            if (note_conffile(local, line + 1)) {
                buf_append(&all, buf_bytes(&state));
                buf_clear(&state);
            }
        } else if (fnmatch("@(Package|Status|Version):*", line, FNM_EXTMATCH) ==
                   0) {
            buf_puts(&state, line);
        }
    }
    free(line);
    if (database != NULL) {
        (void)fclose(database);
    }
    return hash_of(buf_bytes(&all));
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
    link->keeps_copy = p != NULL;
    if (p != NULL && p->package == PACKAGE_EDITED) {
        link->package = PACKAGE_EDITED;
    }
}

static bool has_service(const char *share)
{
    scoped_arena arena = {0};
    scoped_buf variables = {0};
    return !share_settings_load(share, &variables) ||
           daemons_are_installed(
               share_settings_of(&arena, share, &variables).units);
}

/* Gives an empty ledger the roots of `like`, and reads their files. */
static bool look(const struct ledger *like, const char *share,
                 struct ledger *ret)
{
    struct local_scan scan = {.side = {.ledger = ret}, .events = -1};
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
    ret->accounts = note_conffiles(&scan.side);
    ledger_each(p, ret)
    {
        if (p->local.kind == ENTRY_LINK) {
            note_link(ret, p);
        }
    }
    ret->has_had_service = has_service(share);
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

/* Whether it changes a conffile, a link to one, or a directory's rights. Other
 * packages add only directories, and links to their files elsewhere. */
static bool concerns_conffiles(const struct share_path *old,
                               const struct share_path *now)
{
    return old->keeps_copy || now->keeps_copy || old->base.kind == ENTRY_FILE ||
           (old->base.kind == ENTRY_DIRECTORY &&
            now->packaged.kind == ENTRY_DIRECTORY);
}

/* Leaves only the changed paths in `after`. A pristine change raises no
 * warning, so it must not be one that somebody has made while dpkg was busy
 * with other packages. */
static void compare(struct ledger *before, struct ledger *after)
{
    const bool was_about_others = before->accounts == after->accounts;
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
        const bool is_by_hand =
            was_about_others && !is_edited && concerns_conffiles(old, p);
        if (is_by_hand || entry_equal(&p->base, &p->packaged)) {
            p->base = p->loaded = p->shared = p->local = *ENTRY_MISSING;
            p->is_foreign = false;
        }
    }
    ledger_prune(after);
    after->has_had_service |= !before->has_had_service;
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
        const bool is_news = after.paths.count > 0 || !after.has_had_service;
        if (is_news && add_note(&r, &after, &why) != ST_OK) {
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
