/* Names and attributes of .keelfs/at and .keelfs/log. */

#include "fs/control/history.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "fs/control/line_filter.h"
#include "fs/core/attr.h"
#include "fs/core/path.h"
#include "fs/core/target.h"
#include "fs/ops/handlers.h"
#include "fs/router.h"
#include "lib/base/must.h"

#define LOG_AT_NAME FS_LOG_NAME "@" /* and a revision */
#define NS_PER_S    INT64_C(1000000000)

/* --- moments --- */

static bool read_number(const char *text, const char **ret_rest, int64_t *ret)
{
    char *end;
    errno = 0;
    const long long number = strtoll(text, &end, 10);
    *ret = number;
    *ret_rest = end;
    return *text >= '0' && *text <= '9' && errno == 0;
}

/* The fraction of a second that the text begins with, if any. */
static int64_t read_fraction(const char **text)
{
    int64_t ns = 0;
    if (**text == '.') {
        int64_t unit = NS_PER_S;
        while (*++*text >= '0' && **text <= '9') {
            unit /= 10;
            ns += unit * (**text - '0');
        }
    }
    return ns;
}

/* RFC 3339, "2026-01-31T12:00:00.5Z" or with an offset, or a day alone. */
static bool read_time(const char *text, int64_t *ret_ns)
{
    struct tm t = {0}, zone = {0};
    const char *end = strptime(text, "%Y-%m-%d", &t);
    *ret_ns = 0;
    if (end != NULL && *end != '\0') {
        end = strptime(end, "T%H:%M:%S", &t);
        *ret_ns = end != NULL ? read_fraction(&end) : 0;
        end = end != NULL ? strptime(end, "%z", &zone) : NULL;
    }
    *ret_ns +=
        fs_ns_of((struct timespec){.tv_sec = timegm(&t) - zone.tm_gmtoff});
    return end != NULL && *end == '\0';
}

/* "@-10m" */
static bool read_age(const char *text, int64_t *ret_ns)
{
    static const struct {
        const char *unit;
        int64_t seconds;
    } units[] = {{"s", 1}, {"m", 60}, {"h", 3600}, {"d", 86400}};
    const char *unit;
    int64_t number;
    if (strncmp(text, "@-", 2) != 0 || !read_number(text + 2, &unit, &number)) {
        return false;
    }
    for (size_t i = 0; i < count_of(units); i++) {
        if (strcmp(unit, units[i].unit) == 0 &&
            number <= INT64_MAX / NS_PER_S / units[i].seconds) {
            *ret_ns = number * units[i].seconds * NS_PER_S;
            return true;
        }
    }
    return false;
}

enum status fs_past_revision(struct fs *fs, const char *name, int64_t *ret)
{
    const int64_t now_ns = fs_wall_ns(fs);
    const char *rest;
    int64_t ns;
    if (read_number(name, &rest, ret) && *rest == '\0') {
        return *ret > 0 ? ST_OK : ST_NOT_FOUND;
    }
    if (read_age(name, &ns)) {
        return kv_revision_at(fs->kv, now_ns - ns, ret);
    }
    if (!read_time(name, &ns)) {
        return ST_NOT_FOUND;
    }
    return ns > now_ns ? ST_FUTURE_REVISION : kv_revision_at(fs->kv, ns, ret);
}

/* --- names --- */

bool fs_past_is_name(fuse_ino_t parent, const char *name)
{
    return fs_past_has(parent) ||
           (parent == FS_CONTROL_ID_FIRST &&
            (strcmp(name, FS_AT_NAME) == 0 || strcmp(name, FS_LOG_NAME) == 0 ||
             strncmp(name, LOG_AT_NAME, strlen(LOG_AT_NAME)) == 0));
}

bool fs_past_is_closed(const struct fs *fs, uint32_t uid)
{
    return fs->lost_modes && !fs_sees_all(uid);
}

bool fs_past_allows(const struct fs *fs, fuse_ino_t id,
                    const struct fs_asker *who, int want)
{
    return !fs_past_is_closed(fs, who->uid) &&
           fs_attr_allows(fs_past_attr(fs, id), who, want);
}

/* Of what has no attributes of its own. */
static struct stat plain_attr(const struct fs *fs, bool directory)
{
    const int64_t now_ns = fs_wall_ns(fs);
    struct stat attr = {
        .st_mode = directory ? S_IFDIR | 0555 : S_IFREG | 0444,
        .st_nlink = 1,
        .st_uid = fs->options.uid,
        .st_gid = fs->options.gid,
        .st_blksize = 4096,
        .st_mtim = {.tv_sec = now_ns / NS_PER_S, .tv_nsec = now_ns % NS_PER_S}};
    attr.st_ctim = attr.st_atim = attr.st_mtim;
    return attr;
}

static int reply_entry(fuse_req_t req, struct fs *fs,
                       const struct fs_past *what, const struct stat *attr,
                       bool lasts)
{
    const fuse_ino_t id = fs_past_id(fs, what, attr);
    lasts = lasts && fs_past_is_cached(fs);
    const struct fuse_entry_param entry = {
        .ino = id,
        .generation = FS_GENERATION,
        .attr = *fs_past_attr(fs, id),
        .attr_timeout = lasts ? FS_CACHE_S : 0,
        .entry_timeout = lasts && fs_names_may_stay(fs) ? FS_CACHE_S : 0};
    const int error = fuse_reply_entry(req, &entry);
    if (error != 0) {
        fs_past_forget(fs, id, 1); /* the kernel has not got it */
    }
    return error;
}

static void reply_found(struct fs_call *c, const struct fs_past *what,
                        const struct stat *attr, bool lasts)
{
    (void)reply_entry(c->req, c->fs, what, attr, lasts);
    fs_call_replied(c);
}

/* at/ and log/ themselves. */
static void lookup_top(fuse_req_t req, struct fs *fs, const char *name)
{
    const struct stat attr = plain_attr(fs, true);
    struct fs_past what = {.top = strcmp(name, FS_AT_NAME) == 0};
    if (!what.top) {
        const char *rest = "";
        what = (struct fs_past){
            .log = true, .directory = true, .key = buf_bytes(&fs->prefix)};
        if (strcmp(name, FS_LOG_NAME) != 0 &&
            (!read_number(name + strlen(LOG_AT_NAME), &rest, &what.revision) ||
             *rest != '\0' || what.revision == 0)) {
            (void)fuse_reply_err(req, ENOENT); /* or aborted, here and below */
            return;
        }
    }
    (void)reply_entry(req, fs, &what, &attr, false);
}

/* The tree at a revision: when there is such a one. */
static void moment_found(struct fs_call *c)
{
    const enum status st = fs_call_status(c);
    if (st != ST_OK) {
        fs_reply_errno(c, st == ST_FUTURE_REVISION ? EINVAL : status_errno(st));
        return;
    }
    const struct kv_range_result *r = &c->range.result;
    const struct fs_past what = {.directory = true,
                                 .revision = c->range.spec.revision,
                                 .key = buf_bytes(&c->fs->prefix)};
    struct stat attr = plain_attr(c->fs, true);
    if (r->items_count > 0 && r->items[0].group) {
        fs_attr_of_item(c->fs, &r->items[0], &attr);
    }
    reply_found(c, &what, &attr, false); /* "@-1m" is another one soon */
}

static void lookup_moment(fuse_req_t req, struct fs *fs, const char *name)
{
    int64_t revision = 0;
    const enum status st = fs_past_revision(fs, name, &revision);
    if (st != ST_OK) {
        (void)fuse_reply_err(req, st == ST_FUTURE_REVISION ? EINVAL
                                                           : status_errno(st));
        return;
    }
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c != NULL) {
        buf_clear(&c->target.below);
        buf_append(&c->target.below, buf_bytes(&fs->prefix));
        fs_path_end(buf_bytes(&c->target.below), &c->target.end);
        struct kv_range_spec *range = fs_call_range(c);
        *range =
            fs_op_group(buf_bytes(&c->target.below), buf_bytes(&c->target.end))
                .range;
        range->revision = revision;
        fs_call_ask(c, moment_found);
    }
}

/* --- below them --- */

static struct fs_past in_target(const struct fs_call *c, bool directory)
{
    return (struct fs_past){
        .log = c->flags != 0,
        .directory = directory,
        .revision = c->offset,
        .key = buf_bytes(directory ? &c->target.below : &c->target.key)};
}

static void attributes_found(struct fs_call *c)
{
    const struct kv_range_result *r = &c->range.result;
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
    } else if (r->items_count == 0) {
        fs_reply_errno(c, ESTALE);
    } else {
        const struct fs_past what = in_target(c, r->items[0].group);
        struct stat attr;
        fs_attr_of_item(c->fs, &r->items[0], &attr);
        reply_found(c, &what, &attr, true);
    }
}

static void found(struct fs_call *c)
{
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    const struct kv_op_result *results = c->txn.result.results;
    const bool log = c->flags != 0;
    struct fs_found found = {.file = NULL};
    bool directory = c->target.kind == FS_TARGET_DIRECTORY &&
                     results[0].range.items_count > 0;
    if (c->target.kind != FS_TARGET_DIRECTORY) {
        found = fs_target_found(&c->target, results);
        directory = found.directory != NULL;
    }
    const struct kv_item *item = directory ? found.directory : found.file;
    /* Who waits for a key need not wait for it to be there. */
    if (!directory && item == NULL &&
        (!log || c->target.kind == FS_TARGET_DIRECTORY)) {
        fs_reply_errno(c, ENOENT);
        return;
    }
    if (!log && item != NULL && item->attrs.size == 0) {
        /* Over the API a range brings the record, and a transaction not. */
        *fs_call_range(c) = c->success[directory ? 1 : 0].range;
        c->inner = true; /* the name was permitted */
        fs_call_ask(c, attributes_found);
        return;
    }
    const struct fs_past what = in_target(c, directory);
    struct stat attr = plain_attr(c->fs, directory);
    if (item != NULL) {
        fs_attr_of_item(c->fs, item, &attr);
    }
    if (log && !directory) {
        const struct stat file = attr;
        attr = plain_attr(c->fs, false);
        attr.st_uid = file.st_uid;
        attr.st_gid = file.st_gid;
        attr.st_mode &= file.st_mode | S_IFMT; /* who may read it */
    }
    reply_found(c, &what, &attr, !log);
}

static void lookup_below(struct fs_call *c, const struct fs_past *in,
                         const char *name)
{
    const int error = fs_target_resolve_in(c->fs, &c->target, in->key, name);
    if (error != 0) {
        fs_reply_errno(c, error == EINVAL ? ENOENT : error);
        return;
    }
    struct kv_txn_spec *txn = fs_call_txn(c);
    c->offset = in->revision;
    c->flags = in->log;
    if (c->target.kind == FS_TARGET_DIRECTORY) {
        c->success[0] =
            fs_op_group(buf_bytes(&c->target.below), buf_bytes(&c->target.end));
        c->success[0].range.grouped = false;
        txn->success_count = 1;
    } else {
        txn->success_count = fs_target_look(&c->target, c->success);
    }
    for (size_t i = 0; i < txn->success_count; i++) {
        /* What was does not change, here or elsewhere. */
        c->success[i].range.revision = in->log ? 0 : in->revision;
        c->success[i].range.serializable =
            !in->log || c->fs->options.consistency == FS_SERIALIZABLE;
    }
    fs_call_ask(c, found);
}

static void lookup_all(fuse_req_t req, struct fs *fs, const struct fs_past *in)
{
    struct fs_past what = *in;
    what.directory = false;
    what.all = true;
    struct stat attr = plain_attr(fs, false);
    /* Whose ever files and directories there are: only who has the store's
     * bytes anyway may. */
    attr.st_mode = S_IFREG | S_IRUSR;
    attr.st_uid = geteuid();
    (void)reply_entry(req, fs, &what, &attr, false);
}

static void lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_asker who = fs_asker_of(req);
    if (!fs_past_has(parent)) {
        if (fs_may(fs, fs->root, &who, X_OK)) {
            lookup_top(req, fs, name);
        } else {
            (void)fuse_reply_err(req, EACCES);
        }
        return;
    }
    const struct fs_past *in = fs_past_of(fs, parent);
    if (in == NULL || !fs_past_allows(fs, parent, &who, X_OK)) {
        (void)fuse_reply_err(req, in == NULL ? ESTALE : EACCES);
    } else if (in->top) {
        lookup_moment(req, fs, name);
    } else if (in->log && strcmp(name, FS_PAST_ALL) == 0) {
        lookup_all(req, fs, in);
    } else {
        struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
        if (c != NULL) {
            lookup_below(c, in, name);
        }
    }
}

/* --- attributes --- */

static void getattr(fuse_req_t req, fuse_ino_t id, FS_FILE)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_past *what = fs_past_of(fs, id);
    if (what == NULL) {
        (void)fuse_reply_err(req, ESTALE);
        return;
    }
    struct stat attr = *fs_past_attr(fs, id);
    if (what->log || what->top) {
        const struct stat now = plain_attr(fs, what->directory || what->top);
        attr.st_mtim = attr.st_ctim = attr.st_atim = now.st_mtim;
    }
    if (what->log && !what->directory) {
        fs_attr_set_size(&attr,
                         fs_log_size(fs, id, fs_asker_of(req).thread, file));
    }
    (void)fuse_reply_attr(req, &attr, what->log || what->top ? 0 : FS_CACHE_S);
}

static void access_to(fuse_req_t req, fuse_ino_t id, int mask)
{
    const struct fs *fs = fuse_req_userdata(req);
    const struct stat *attr = fs_past_attr(fs, id);
    const struct fs_asker who = fs_asker_of(req);
    (void)fuse_reply_err(req, attr == NULL                          ? ESTALE
                              : (mask & W_OK) != 0                  ? EROFS
                              : !fs_past_allows(fs, id, &who, mask) ? EACCES
                                                                    : 0);
}

/* The rest of it is in history_files.c and history_listing.c. */
const struct fuse_lowlevel_ops fs_past_operations = {
    .lookup = lookup,
    .getattr = getattr,
    .access = access_to,
    .readlink = fs_past_readlink,
    .getxattr = fs_past_getxattr,
    .listxattr = fs_past_listxattr,
    .open = fs_past_open,
    .read = fs_past_read,
    .release = fs_past_release,
    .opendir = fs_past_opendir,
    .readdir = fs_past_readdir,
    .readdirplus = fs_past_readdirplus,
    .releasedir = fs_past_releasedir,
};
