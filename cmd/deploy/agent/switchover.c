#include "cmd/deploy/agent/switchover.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/deploy/agent/inspection.h"
#include "cmd/deploy/agent/originals.h"
#include "cmd/deploy/tree.h"
#include "lib/base/dir.h"
#include "lib/base/log.h"
#include "lib/base/path.h"
#include "lib/base/safe_path.h"
#include "lib/pki/token.h"

#define DRAFT   "draft"
#define JOURNAL "journal" /* its name in the state directory */

/* --- copies in the state directory --- */

/* Writes the tree to DRAFT in the private directory `dir`, and then renames it
 * to `name`. If `name` exists, it stays as it is. */
static enum status write_copy(const char *dir, const char *name,
                              const struct release *files, struct fault *reterr)
{
    char path[PATH_MAX];
    int fd;
    enum status st = safe_path_open(dir, O_RDONLY | O_DIRECTORY | O_CREAT, 0700,
                                    &fd, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (faccessat(fd, name, F_OK, 0) != 0) {
        (void)tree_remove(fd, DRAFT);
        st = tree_write(files, fd, path_join(dir, DRAFT, path), reterr);
        if (st == ST_OK &&
            (renameat(fd, DRAFT, fd, name) != 0 || fsync(fd) != 0)) {
            st = fault_sys(reterr, errno, "cannot write to '%s'", dir);
        }
    }
    (void)close(fd);
    return st;
}

/* A copy is named after its contents, so a retry makes no second one. */
static enum status save_losses(const struct installation *i,
                               const struct plan *p, struct fault *reterr)
{
    struct release files;
    scoped_buf archive = {0};
    char hash[PKI_HASH_SIZE];
    enum status st = plan_losses(p, &files, reterr);
    if (st == ST_OK && files.count > 0) {
        st = release_pack(&files, &archive, reterr);
        pki_hash(buf_bytes(&archive), hash);
        hash[16] = '\0'; /* originals.c relies on this length */
        st = st == ST_OK ? write_copy(i->saved, hash, &files, reterr) : st;
    }
    if (st == ST_OK && files.count > 0) {
        log_info("saved the replaced and removed files in %s/%s", i->saved,
                 hash);
    }
    release_fini(&files);
    return st;
}

/* The preview of a single file that does not exist yet needs a mount point. Its
 * mode identifies that empty file, even after a crash. */
static void set_placeholder(const struct installation *i, bool is_needed)
{
    const char *name = safe_path_last(i->settings->directory);
    const mode_t mode = S_IFREG | S_ISVTX;
    struct stat s;
    int at;
    if (!i->is_file || inspection_open(i, &at, NULL) != ST_OK) {
        return;
    }
    if (is_needed) {
        (void)mknodat(at, name, mode, 0);
    } else if (fstatat(at, name, &s, AT_SYMLINK_NOFOLLOW) == 0 &&
               s.st_mode == mode && s.st_size == 0) {
        (void)unlinkat(at, name, 0);
    }
    (void)close(at);
}

void switchover_end_preview(const struct installation *i)
{
    int state;
    set_placeholder(i, false);
    if (safe_path_open_parent(i->preview, &state, NULL) == ST_OK) {
        (void)tree_remove(state, safe_path_last(i->preview));
        (void)close(state);
    }
}

enum status switchover_preview(const struct installation *i, struct plan *p,
                               char ret[PATH_MAX], struct fault *reterr)
{
    struct release files = {0};
    char top[PATH_MAX];
    enum status st = inspection_widen(i, p, reterr);
    switchover_end_preview(i);
    st = st == ST_OK ? plan_result(p, &files, reterr) : st;
    st = st == ST_OK ? write_copy(i->preview, "files", &files, reterr) : st;
    release_fini(&files);
    set_placeholder(i, true);
    (void)path_join(i->preview, "files", i->is_file ? top : ret);
    if (i->is_file) {
        (void)path_join(top, safe_path_last(i->settings->directory), ret);
    }
    return st;
}

/* --- switching a link --- */

/* Gives the confirmed release's files a new mtime where the release on trial
 * differs, because some services reload only files that are newer. */
static void touch_changes(const struct installation *i, const struct plan *p)
{
    char path[PATH_MAX];
    struct release old = {0};
    int top;
    if (safe_path_open(installation_path(i, i->record.confirmed, path),
                       O_PATH | O_DIRECTORY, 0, &top, NULL) != ST_OK) {
        return;
    }
    const bool is_read = tree_read_live(top, path, NULL, &old, NULL) == ST_OK;
    for (size_t n = 1; is_read && n < old.count; n++) {
        const struct release_file *f = &old.files[n];
        const struct release_file *tried = release_find(&p->found, f->path);
        const int at =
            tried == NULL || !bytes_equal(f->contents, tried->contents)
                ? tree_open_parent(top, f->path)
                : -1;
        if (at >= 0) {
            (void)utimensat(at, safe_path_last(f->path), NULL,
                            AT_SYMLINK_NOFOLLOW);
            (void)close(at);
        }
    }
    release_fini(&old);
    (void)close(top);
}

/* --- changing files in place --- */

/* Call journal_close() even after a failure. */
static enum status open_journal(const struct installation *i,
                                struct journal *ret, struct fault *reterr)
{
    int top, state;
    *ret = (struct journal){.homes = {{-1, i->journal}, {-1, JOURNAL}},
                            .stage = -1};
    enum status st = inspection_open(i, &top, reterr);
    if (st == ST_OK) {
        ret->homes.inside.directory = top;
        st = safe_path_open(i->settings->state, O_PATH | O_DIRECTORY, 0, &state,
                            reterr);
        ret->homes.outside.directory = st == ST_OK ? state : -1;
        st = st == ST_NOT_FOUND ? ST_OK : st;
    }
    return st;
}

static enum status end_journal(const struct installation *i, bool undoes,
                               struct fault *reterr)
{
    struct journal j;
    enum status st = open_journal(i, &j, reterr);
    st = st == ST_OK ? journal_end(&j, undoes, reterr) : st;
    journal_close(&j);
    return st == ST_NOT_FOUND ? ST_OK : st;
}

enum status switchover_verify(const struct installation *i,
                              const struct plan *p, struct fault *reterr)
{
    struct journal j;
    enum status st = open_journal(i, &j, reterr);
    st = st == ST_OK ? plan_each_step(p, journal_verify, &j, reterr) : st;
    journal_close(&j);
    return st;
}

static enum status install(struct installation *i, const struct plan *p,
                           const char *release, struct local_record after_crash,
                           bool *ret_has_switched, struct fault *reterr)
{
    struct journal j;
    enum status st = open_journal(i, &j, reterr);
    st = st == ST_OK ? journal_begin(&j, reterr) : st;
    st = st == ST_OK ? plan_each_step(p, journal_prepare, &j, reterr) : st;
    *ret_has_switched |= j.count > 0;
    after_crash.needs_reload |= *ret_has_switched;
    st = st == ST_OK ? installation_save(i, &after_crash, reterr) : st;
    if (st == ST_OK && *ret_has_switched) {
        i->record.needs_reload = true;
        (void)snprintf(i->linked, sizeof i->linked, "%s", release);
        st = journal_apply(&j, reterr);
    }
    journal_close(&j);
    return st;
}

/* --- both --- */

enum status switchover_forward(struct installation *i, const char *release,
                               bool replaces_keys,
                               struct local_record after_crash,
                               bool *ret_has_switched, struct fault *reterr)
{
    const bool in_place = i->settings->installs_files;
    struct plan p = {0};
    /* An earlier rollback may have failed. */
    enum status st = in_place ? switchover_back(i, reterr) : ST_OK;
    *ret_has_switched = strcmp(release, i->linked) != 0;
    /* A link leaves the original directory as it is. */
    if (st == ST_OK &&
        (in_place ||
         (*ret_has_switched && strcmp(i->linked, RELEASE_ORIGINAL) != 0))) {
        st = inspection_plan(i, release, &p, reterr);
    }
    if (st == ST_OK && in_place) {
        st = plan_check(&p, replaces_keys, reterr);
    }
    st = st == ST_OK ? save_losses(i, &p, reterr) : st;
    if (st == ST_OK && in_place && *ret_has_switched) {
        st = originals_keep(i, &p, reterr);
    }
    if (st == ST_OK && in_place) {
        st = install(i, &p, release, after_crash, ret_has_switched, reterr);
    } else if (st == ST_OK) {
        after_crash.needs_reload |= *ret_has_switched;
        st = installation_save(i, &after_crash, reterr);
        if (st == ST_OK && *ret_has_switched) {
            st = installation_switch(i, release, reterr);
        }
    }
    plan_fini(&p);
    return st;
}

/* Saves the changes that were made by hand during a trial, if there is space,
 * and leaves the files in use in ret->found. */
static void save_late_changes(const struct installation *i, struct plan *ret)
{
    struct fault why;
    if (inspection_plan(i, i->linked, ret, &why) == ST_OK) {
        release_fini(&ret->next);
        if (save_losses(i, ret, &why) != ST_OK) {
            log_warn("%s", why.text);
        }
    }
}

enum status switchover_back(struct installation *i, struct fault *reterr)
{
    const char *confirmed = i->record.confirmed;
    const bool differs = strcmp(i->linked, confirmed) != 0;
    struct plan p = {0};
    if (differs) {
        log_info("going back to release %.8s", confirmed);
        i->record.needs_reload = true;
        save_late_changes(i, &p);
    }
    if (differs && !i->settings->installs_files) {
        touch_changes(i, &p);
    }
    plan_fini(&p);
    if (!i->settings->installs_files) {
        return differs ? installation_switch(i, confirmed, reterr) : ST_OK;
    }
    /* Without needs_reload, a journal is left from a confirmed release, or was
     * never applied (invariant cmd-D8 in README.md). */
    const enum status st = end_journal(i, i->record.needs_reload, reterr);
    if (st == ST_OK) {
        memcpy(i->linked, confirmed, sizeof i->linked);
        inspection_prune(i);
    }
    return st;
}

enum status switchover_finish(struct installation *i, struct fault *reterr)
{
    if (!i->settings->installs_files) {
        return ST_OK;
    }
    inspection_prune(i);
    return end_journal(i, false, reterr);
}
