#include "cmd/deploy/agent/inspection.h"

#include <fcntl.h>
#include <unistd.h>

#include "cmd/deploy/agent/originals.h"
#include "cmd/deploy/tree.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/log.h"
#include "lib/base/safe_path.h"
#include "lib/pki/token.h"

/* --- archives --- */

/* Returns false if the archive is missing or damaged. */
static bool read_archive(const struct installation *i, const char *release,
                         struct buf *to)
{
    char path[PATH_MAX], hash[PKI_HASH_SIZE];
    int fd;
    if (safe_path_open(path_join(i->archives, release, path), O_RDONLY, 0, &fd,
                       NULL) != ST_OK) {
        return false;
    }
    const int error = file_read_rest(fd, to, 2 * RELEASE_BYTES_MAX);
    (void)close(fd);
    pki_hash(buf_bytes(to), hash);
    return error == 0 && strcmp(hash, release) == 0;
}

bool inspection_has_archive(const struct installation *i, const char *release)
{
    scoped_buf archive = {0};
    return read_archive(i, release, &archive);
}

enum status inspection_store(const struct installation *i, const char *release,
                             struct bytes archive, const char *keep,
                             struct fault *reterr)
{
    int fd;
    if (inspection_has_archive(i, release)) {
        return ST_OK;
    }
    const enum status st = safe_path_open(
        i->archives, O_RDONLY | O_DIRECTORY | O_CREAT, 0700, &fd, reterr);
    if (st != ST_OK) {
        return st;
    }
    scoped_dir dir = dir_of(fd);
    dir_each (entry, &dir) {
        if (strcmp(entry, i->record.confirmed) != 0 &&
            strcmp(entry, i->linked) != 0 && strcmp(entry, keep) != 0) {
            (void)unlinkat(fd, entry, 0);
        }
    }
    return file_write(i->archives, release, 0600, archive, reterr);
}

/* Some CI systems check out with umask 0. Such modes would let every user edit
 * a service's configuration, and cron and logrotate ignore such files. */
static void restrict_modes(struct release *r)
{
    for (size_t n = 0; n < r->count; n++) {
        struct release_file *f = &r->files[n];
        if (!S_ISLNK(f->mode) && (f->mode & S_IWOTH) != 0) {
            f->mode &= ~(mode_t)(S_IWGRP | S_IWOTH);
        }
    }
}

/* If the target is a single file, the release's only file gets its name. */
static enum status load(const struct installation *i, const char *release,
                        struct release *ret, struct fault *reterr)
{
    scoped_buf archive = {0};
    enum status st =
        read_archive(i, release, &archive)
            ? release_unpack(buf_bytes(&archive), ret, reterr)
            : fault_set(reterr, ST_IO, "cannot read release %.8s from '%s'",
                        release, i->archives);
    if (st == ST_OK && i->settings->installs_files) {
        restrict_modes(ret);
    }
    if (st == ST_OK && i->is_file) {
        ret->files[1].path = safe_path_last(i->settings->directory);
        if (ret->count != 2 || !S_ISREG(ret->files[1].mode)) {
            st = fault_set(reterr, ST_INVALID,
                           "'%s' is a file, so the release must have exactly "
                           "one regular file",
                           i->settings->directory);
        }
    }
    if (st != ST_OK) {
        release_fini(ret);
    }
    return st;
}

/* --- the files in use --- */

enum status inspection_open(const struct installation *i, int *ret,
                            struct fault *reterr)
{
    char path[PATH_MAX];
    return i->is_file
               ? safe_path_open_parent(i->settings->directory, ret, reterr)
               : safe_path_open(i->settings->installs_files
                                    ? i->settings->directory
                                    : installation_path(i, i->linked, path),
                                O_PATH | O_DIRECTORY, 0, ret, reterr);
}

static enum status read_found(const struct installation *i, bool reads_all,
                              struct plan *p, struct fault *reterr)
{
    const struct release *const only[] = {&p->base, &p->next};
    int fd;
    enum status st = inspection_open(i, &fd, reterr);
    release_fini(&p->found);
    if (st == ST_OK) {
        st = tree_read_live(fd, i->settings->directory, reads_all ? NULL : only,
                            &p->found, reterr);
        (void)close(fd);
    }
    return st;
}

enum status inspection_plan(const struct installation *i, const char *release,
                            struct plan *ret, struct fault *reterr)
{
    const struct agent_settings *s = i->settings;
    *ret = (struct plan){.settings = s};
    if (load(i, i->linked, &ret->base, NULL) != ST_OK) {
        ret->base = (struct release){0}; /* every file counts as local */
    }
    enum status st = load(i, release, &ret->next, reterr);
    int top = -1;
    if (st == ST_OK && s->installs_files && strcmp(release, i->linked) != 0 &&
        (st = inspection_open(i, &top, reterr)) == ST_OK) {
        st = originals_restore(i, top, release, ret, reterr);
        (void)close(top);
    }
    if (st != ST_OK) {
        return st;
    }
    st = read_found(i, !s->installs_files, ret, reterr);
    if (st == ST_OK && s->installs_files) {
        plan_localize(ret);
    }
    /* A link can be switched without knowing what the directory holds. */
    if (st != ST_OK && !s->installs_files && s->keep_count == 0) {
        log_warn("%s", reterr->text);
        release_fini(&ret->found);
        st = ST_OK;
    }
    return st;
}

enum status inspection_reshape(struct installation *i, const char *release,
                               struct fault *reterr)
{
    scoped_buf archive = {0};
    struct release r = {0};
    const enum status st =
        i->record.is_new && !i->has_link &&
                read_archive(i, release, &archive) &&
                release_unpack(buf_bytes(&archive), &r, NULL) == ST_OK
            ? installation_reshape(i, r.is_file, reterr)
            : ST_OK;
    release_fini(&r);
    return st;
}

void inspection_prune(const struct installation *i)
{
    struct release installed = {0};
    int top;
    if ((strcmp(i->linked, RELEASE_ORIGINAL) == 0 ||
         load(i, i->linked, &installed, NULL) == ST_OK) &&
        inspection_open(i, &top, NULL) == ST_OK) {
        originals_prune(i, top, &installed);
        (void)close(top);
    }
    release_fini(&installed);
}

enum status inspection_widen(const struct installation *i, struct plan *p,
                             struct fault *reterr)
{
    return i->is_file ? ST_OK : read_found(i, true, p, reterr);
}
