#include "cmd/share/inventory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "cmd/common/job.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/base/time_units.h"
#include "lib/pki/records.h"

#define DEPTH_MAX     100
#define REPEATS_MIN   2
#define REPEAT_NS     (60 * SECOND_NS)
#define CLOCK_TRUST_S 60 /* an older ctime may come from a wrong clock */
#define READING       (O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)

void inventory_fini(struct inventory *inv)
{
    for (struct omap_node *n; (n = omap_first(&inv->files)) != NULL;) {
        omap_remove(&inv->files, n);
        free(n);
    }
    buf_fini(&inv->ignore);
}

bool inventory_ignores(const struct inventory *inv, const char *path)
{
    /* vim tests whether it can create a file with the name 4913. */
    static const char *const patterns[] = {
        ".git", ".keelfs", ".*.sw[a-px]", ".*.swpx",    "4913",
        ".#*",  "#*#",     "*~",          "*.dpkg-new", "*.dpkg-tmp"};
    const char *name = safe_path_last(path);
    bool is_ignored = false;
    for (size_t i = 0; i < count_of(patterns); i++) {
        is_ignored |= fnmatch(patterns[i], name, 0) == 0;
    }
    registry_each (pattern, &inv->ignore) {
        is_ignored |=
            fnmatch(pattern, name, 0) == 0 || fnmatch(pattern, path, 0) == 0;
    }
    return is_ignored;
}

struct share_file *inventory_get(struct inventory *inv, const char *path)
{
    struct omap_node *node = omap_find(&inv->files, bytes_of(path));
    if (node != NULL) {
        return container_of(node, struct share_file, node);
    }
    struct share_file *f = xcalloc(1, sizeof *f + strlen(path) + 1);
    memcpy(f->path, path, strlen(path) + 1);
    f->node.key = bytes_of(f->path);
    f->contents = CONTENTS_READ; /* as those of a missing file are */
    (void)omap_insert(&inv->files, &f->node);
    return f;
}

/* Returns the file after `f` below that directory, or with NULL the first. */
static struct share_file *next_below(const struct inventory *inv,
                                     const char *directory,
                                     const struct share_file *f)
{
    scoped_buf prefix = {0};
    buf_printf(&prefix, "%s%s", directory, directory[0] != '\0' ? "/" : "");
    struct omap_node *node = f != NULL
                                 ? omap_next(&f->node)
                                 : omap_from(&inv->files, buf_bytes(&prefix));
    return node != NULL && bytes_starts_with(node->key, buf_bytes(&prefix))
               ? container_of(node, struct share_file, node)
               : NULL;
}

void inventory_expire(struct inventory *inv, const char *path)
{
    inventory_get(inv, path)->is_current = false;
    for (struct share_file *f = NULL; (f = next_below(inv, path, f)) != NULL;) {
        f->is_current = false;
    }
}

/* --- reading a file --- */

/* A file as a scan has found it. */
struct reading {
    struct stat stat;
    enum file_contents contents;
    uint8_t hash[SHA256_SIZE];
    int64_t revision;
    enum file_writer writer;
    struct echoed_change change;
};

static uint64_t finish(struct sha256 *hash)
{
    uint8_t all[SHA256_SIZE];
    uint64_t number = 0;
    sha256_end(hash, all);
    for (size_t i = 0; i < sizeof number; i++) {
        number = number << 8 | all[i];
    }
    return number;
}

/* docs/guides/AUTHORS.md has the fields. */
static void read_author(int fd, struct reading *ret)
{
    char author[1024] = "", host[HOST_NAME_MAX + 1] = "";
    scoped_buf own_host = {0};
    struct sha256 hash;
    (void)fgetxattr(fd, "user.keelfs.author", author, sizeof author - 1);
    const char *program = strstr(author, " program=");
    const char *login = strstr(author, " login=");
    if (program != NULL &&
        fnmatch(" program=keelfs?( person=*)", program, FNM_EXTMATCH) == 0) {
        ret->writer = WRITER_CLIENT;
    } else if (program == NULL || fnmatch("@( program=?(\")keelfs*|* person=*)",
                                          program, FNM_EXTMATCH) == 0) {
        ret->writer = WRITER_OTHER;
    } else {
        (void)gethostname(host, sizeof host - 1);
        buf_printf(&own_host, " host=%s ", host);
        sha256_init(&hash);
        sha256_add(&hash, bytes_of(login != NULL ? login : program));
        ret->change.program = finish(&hash);
        ret->change.is_local = strstr(author, buf_text(&own_host)) != NULL;
    }
}

/* Returns 0 or an errno. The revision is read last, so that it is never older
 * than the contents. */
static int read_regular(int at, const char *name, struct sha256 *hash,
                        struct reading *ret)
{
    static uint8_t part[1 << 16];
    char revision[24] = "";
    ssize_t size;
    const int fd = openat(at, name, READING);
    if (fd < 0) {
        return errno;
    }
    while ((size = read(fd, part, sizeof part)) > 0) {
        sha256_add(hash, (struct bytes){part, (size_t)size});
    }
    const bool is_read =
        size == 0 && (fgetxattr(fd, "user.keelfs.mod_revision", revision,
                                sizeof revision - 1) >= 0 ||
                      errno == ENODATA || errno == EOPNOTSUPP);
    const int error = is_read ? 0 : errno;
    ret->revision = strtoll(revision, NULL, 10);
    read_author(fd, ret);
    (void)close(fd);
    return error;
}

/* Fills in *ret, which has the file's stat. Returns 0 or an errno. */
static int read_contents(int at, const char *name, struct reading *ret)
{
    struct sha256 hash;
    int error = 0;
    sha256_init(&hash);
    if (S_ISREG(ret->stat.st_mode)) {
        error = read_regular(at, name, &hash, ret);
    } else if (S_ISLNK(ret->stat.st_mode)) {
        uint8_t target[PATH_MAX];
        const ssize_t size =
            readlinkat(at, name, (char *)target, sizeof target);
        error = size < 0 ? errno : 0;
        sha256_add(&hash, (struct bytes){target, size > 0 ? (size_t)size : 0});
    }
    sha256_end(&hash, ret->hash);
    ret->contents = CONTENTS_READ;
    /* The store's roles can deny this machine a file that it can list. */
    return error == EACCES ? 0 : error;
}

/* --- comparing --- */

static bool is_same_time(struct timespec a, struct timespec b)
{
    return a.tv_sec == b.tv_sec && a.tv_nsec == b.tv_nsec;
}

static bool has_same_access(const struct stat *a, const struct stat *b)
{
    return a->st_mode == b->st_mode && a->st_uid == b->st_uid &&
           a->st_gid == b->st_gid;
}

static bool has_same_contents(const struct stat *a, const struct stat *b)
{
    return (S_ISDIR(a->st_mode) && S_ISDIR(b->st_mode)) ||
           (a->st_ino == b->st_ino && a->st_size == b->st_size &&
            is_same_time(a->st_mtim, b->st_mtim) &&
            is_same_time(a->st_ctim, b->st_ctim));
}

static enum file_change compare(const struct share_file *old,
                                const struct reading *now)
{
    const bool has_hashes =
        old->contents != CONTENTS_UNREAD && now->contents != CONTENTS_UNREAD;
    const bool is_equal = has_hashes
                              ? memcmp(old->hash, now->hash, SHA256_SIZE) == 0
                              : has_same_contents(&old->stat, &now->stat);
    if (!is_equal || !has_same_access(&old->stat, &now->stat)) {
        return FILE_CHANGED;
    }
    const bool is_touched = old->event == EVENT_ATTRIBUTES &&
                            !S_ISDIR(now->stat.st_mode) &&
                            !is_same_time(old->stat.st_mtim, now->stat.st_mtim);
    return is_touched ? FILE_TOUCHED : FILE_UNCHANGED;
}

/* A local change has its time from this machine's clock. */
static void note_echo(struct inventory *inv, struct share_file *f,
                      const struct reading *now, enum file_change how)
{
    const bool is_modified = f->stat.st_mode != 0 && now->stat.st_mode != 0;
    struct echoed_change change = now->change;
    struct timespec today = {0};
    /* A touch by another program than the last writer releases a held file. */
    const bool releases = how == FILE_TOUCHED && f->change == FILE_CHANGED &&
                          change.program != f->echoes.program;
    if (releases) {
        inv->echoes = (struct echoes){0};
    }
    if (releases || now->writer != WRITER_PROGRAM) {
        f->echoes = (struct echoes){0};
        f->suspect = SUSPECT_NOT;
        f->repeats = 0;
        return;
    }
    (void)clock_gettime(CLOCK_REALTIME, &today);
    change.made_ns = change.seen_ns = job_now_ns();
    const time_t made_s = now->stat.st_ctim.tv_sec;
    if (made_s <= today.tv_sec && made_s >= today.tv_sec - CLOCK_TRUST_S) {
        change.made_ns -= (today.tv_sec - made_s) * SECOND_NS + today.tv_nsec -
                          now->stat.st_ctim.tv_nsec;
    }
    const bool is_repeat =
        change.seen_ns - f->echoes.last_ns < REPEAT_NS ||
        (f->suspect == SUSPECT_CONTENTS && inv->echoes.level > 0);
    f->repeats = is_repeat ? f->repeats + 1 : 0;
    f->suspect = !is_modified                ? SUSPECT_NAME
                 : f->repeats >= REPEATS_MIN ? SUSPECT_CONTENTS
                                             : SUSPECT_NOT;
    echoes_note(&f->echoes, &inv->reload, change);
    change.is_local |= !S_ISREG(now->stat.st_mode); /* it shows no author */
    if (f->suspect != SUSPECT_NOT) {
        echoes_note_any(&inv->echoes, &inv->reload, change);
    }
}

static void update(struct inventory *inv, struct share_file *f,
                   const struct reading *now)
{
    const enum file_change change = compare(f, now);
    if (change != FILE_UNCHANGED) {
        note_echo(inv, f, now, change);
    }
    inv->owner_changes += !has_same_access(&f->stat, &now->stat) ||
                          (change != FILE_UNCHANGED &&
                           (now->stat.st_uid | now->stat.st_gid) != 0);
    f->change = change > f->change ? change : f->change;
    f->stat = now->stat;
    f->contents = now->contents;
    memcpy(f->hash, now->hash, SHA256_SIZE);
    f->revision = now->revision;
    f->writer = now->writer;
    f->event = EVENT_NONE;
}

/* --- scanning --- */

struct scan {
    struct inventory *inventory;
    enum scan_depth depth;
    struct buf path; /* of the current file */
    bool has_new_link;
};

/* The next functions return 0 or an errno. */
static int scan_file(struct scan *s, int at, const char *name, int level);

/* NOLINTNEXTLINE(misc-no-recursion): DEPTH_MAX limits it */
static int scan_directory(struct scan *s, int at, const char *name, int level)
{
    const struct inventory *inv = s->inventory;
    const size_t size = s->path.size;
    const int fd = openat(at, name, READING | O_DIRECTORY);
    DIR *dir = fd >= 0 ? fdopendir(fd) : NULL;
    if (dir == NULL) {
        const int error = errno;
        (void)close(fd);
        return error == EACCES && level > 0 ? 0 : error;
    }
    int error = inv->on_directory != NULL
                    ? inv->on_directory(inv->arg, fd, buf_text(&s->path))
                    : 0;
    while (error == 0) {
        errno = 0;
        const struct dirent *e = readdir(dir);
        if (e == NULL) {
            error = errno;
            break;
        }
        buf_printf(&s->path, "%s%s", size > 0 ? "/" : "", e->d_name);
        if (fnmatch(".?(.)", e->d_name, FNM_EXTMATCH) != 0 &&
            !inventory_ignores(inv, buf_text(&s->path))) {
            error = scan_file(s, fd, e->d_name, level + 1);
        }
        /* A file that has just been removed will cause another scan. */
        error = error == ENOENT ? 0 : error;
        s->path.size = size;
    }
    (void)closedir(dir);
    return error;
}

/* An event names only one link of a file. */
static bool is_linked(const struct stat *file)
{
    return S_ISREG(file->st_mode) && file->st_nlink > 1;
}

static bool needs_look(const struct share_file *f, bool hurries)
{
    return !f->is_current || (f->contents != CONTENTS_READ && !hurries) ||
           is_linked(&f->stat);
}

/* Each look costs a distant mount round trips. So if neither the file nor one
 * below it needs one, they all count as found. */
static bool skips(struct inventory *inv, struct share_file *top, bool hurries)
{
    struct share_file *f = NULL;
    bool is_skipped = inv->is_watched && !needs_look(top, hurries);
    while (is_skipped && (f = next_below(inv, top->path, f)) != NULL) {
        is_skipped = !needs_look(f, hurries);
    }
    for (f = top; is_skipped && f != NULL;
         f = next_below(inv, top->path, f != top ? f : NULL)) {
        f->scan = inv->scans;
    }
    return is_skipped;
}

/* NOLINTNEXTLINE(misc-no-recursion): DEPTH_MAX limits it */
static int scan_file(struct scan *s, int at, const char *name, int level)
{
    struct reading now = {0};
    struct share_file *f = inventory_get(s->inventory, buf_text(&s->path));
    const bool hurries =
        s->inventory->on_file != NULL && s->inventory->on_file(s->inventory);
    if (level > 0 && skips(s->inventory, f, hurries)) {
        return 0;
    }
    if (fstatat(at, name, &now.stat, AT_SYMLINK_NOFOLLOW) != 0) {
        return errno == EACCES && level > 0 ? 0 : errno;
    }
    const bool is_cached = (f->contents == CONTENTS_READ || hurries) &&
                           f->event == EVENT_NONE &&
                           has_same_access(&f->stat, &now.stat) &&
                           has_same_contents(&f->stat, &now.stat);
    if (!is_cached) {
        const int error =
            s->depth == SCAN_CONTENTS ? read_contents(at, name, &now) : 0;
        if (error != 0) {
            return error;
        }
        s->has_new_link |= is_linked(&now.stat) && !is_linked(&f->stat);
        update(s->inventory, f, &now);
    }
    f->scan = s->inventory->scans;
    const int error = S_ISDIR(now.stat.st_mode) && level < DEPTH_MAX
                          ? scan_directory(s, at, name, level)
                          : 0;
    f->is_current = error == 0;
    return error;
}

/* A removed file stays in the inventory until the service has seen it go. */
static void note_removals(struct inventory *inv)
{
    const struct reading missing = {.contents = CONTENTS_READ};
    struct omap_node *next = omap_first(&inv->files);
    while (next != NULL) {
        struct share_file *f = container_of(next, struct share_file, node);
        next = omap_next(next);
        if (f->scan == inv->scans) {
            continue;
        }
        update(inv, f, &missing);
        f->is_current = false;
        if (f->change == FILE_UNCHANGED) {
            omap_remove(&inv->files, &f->node);
            free(f);
        }
    }
}

enum status inventory_scan(struct inventory *inv, const char *directory,
                           enum scan_depth depth, struct fault *reterr)
{
    struct scan s = {.inventory = inv, .depth = depth};
    int top;
    const enum status st =
        safe_path_open(directory, O_PATH | O_DIRECTORY, 0, &top, reterr);
    if (st != ST_OK) {
        return st;
    }
    inv->scans++;
    const int error = scan_file(&s, top, ".", 0);
    (void)close(top);
    buf_fini(&s.path);
    if (s.has_new_link) { /* its first name has had no event */
        inventory_expire(inv, "");
    }
    if (error != 0) {
        return fault_sys(reterr, error, "cannot read %s", directory);
    }
    note_removals(inv);
    return ST_OK;
}

void inventory_distrust(struct inventory *inv)
{
    inventory_each (f, inv) {
        f->contents =
            f->contents == CONTENTS_READ ? CONTENTS_STALE : f->contents;
    }
}

static enum file_hold hold_of(const struct inventory *inv,
                              const struct share_file *f)
{
    if (f->change == FILE_UNCHANGED) {
        return HOLD_NONE;
    }
    const enum file_hold own =
        echoes_hold(&f->echoes, job_now_ns(), inv->has_trial);
    const enum file_hold common =
        f->suspect != SUSPECT_NOT
            ? echoes_hold(&inv->echoes, job_now_ns(), false)
            : HOLD_NONE;
    return own > common ? own : common;
}

void inventory_accept(struct inventory *inv)
{
    inventory_each (f, inv) {
        if (hold_of(inv, f) < HOLD_LONG) {
            f->change = FILE_UNCHANGED;
        }
    }
}

/* --- summarizing --- */

static void add_to_hashes(const struct share_file *f, struct sha256 *names,
                          struct sha256 *digest)
{
    const struct bytes path = {f->node.key.data, f->node.key.size + 1};
    const struct bytes hash = {f->hash, SHA256_SIZE};
    const uint32_t access[] = {f->stat.st_mode, f->stat.st_uid, f->stat.st_gid};
    sha256_add(names, path);
    if (S_ISLNK(f->stat.st_mode)) { /* a link does not show its revision */
        sha256_add(names, hash);
    } else if (S_ISDIR(f->stat.st_mode)) { /* nor does a directory */
        const uint8_t mode[] = {(uint8_t)(access[0] >> 8), (uint8_t)access[0]};
        sha256_add(names, (struct bytes){mode, sizeof mode});
    }
    sha256_add(digest, path);
    sha256_add(digest, hash);
    sha256_add(digest, (struct bytes){(const uint8_t *)access, sizeof access});
}

static void raise_to(int64_t *revision, int64_t other)
{
    *revision = other > *revision ? other : *revision;
}

struct inventory_summary inventory_summarize(const struct inventory *inv)
{
    struct inventory_summary all = {0};
    struct sha256 names, digest, patterns;
    size_t regular = 0, by_client = 0;
    sha256_init(&names);
    sha256_init(&digest);
    inventory_each (f, inv) {
        const enum file_hold hold = hold_of(inv, f);
        if (hold == HOLD_NONE) {
            all.change = f->change > all.change ? f->change : all.change;
            raise_to(&all.version.revision, f->revision);
        } else if (hold > all.hold) {
            all.hold = hold;
            all.held_file = f;
        }
        raise_to(&all.last_revision, f->revision);
        all.has_unread |= f->contents != CONTENTS_READ;
        regular += S_ISREG(f->stat.st_mode);
        by_client += f->writer == WRITER_CLIENT;
        if (f->stat.st_mode != 0) {
            add_to_hashes(f, &names, &digest);
        }
    }
    sha256_init(&patterns);
    sha256_add(&patterns, buf_bytes(&inv->ignore));
    all.version.patterns = finish(&patterns);
    all.version.names = finish(&names);
    all.digest = finish(&digest);
    all.may_be_mirrored = by_client == regular;
    return all;
}
