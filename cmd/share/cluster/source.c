#include "cmd/share/cluster/source.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cmd/share/cluster/change_log.h"
#include "cmd/share/cluster/script.h"
#include "cmd/share/cluster/source_list.h"
#include "cmd/share/rules/acl_masks.h"
#include "cmd/share/rules/obstacles.h"
#include "lib/base/file.h"
#include "lib/base/mount_table.h"
#include "lib/base/path.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/kv/accounts.h"
#include "lib/kv/trial.h"

#define PASSES_MAX 5 /* for files that change while they are read */
/* Paths that one transaction reads. The second fits into --max-txn-ops. */
#define BATCH_MAX   1024
#define BATCH_SMALL 100

/* --- the mount --- */

bool source_is_reachable(const char *mount)
{
    scoped_buf status = {0};
    return file_read(mount, ".keelfs/status", &status, NULL) == ST_OK &&
           strstr(buf_text(&status), "\nquorum: yes\n") != NULL;
}

static enum status unreachable_mount(const struct source *s,
                                     struct fault *reterr)
{
    return fault_set(reterr, ST_NO_LEADER, "the mount at %s does not work",
                     s->mount);
}

/* Reads an attribute of the mount's root. */
static bool read_number(const struct source *s, const char *name, int base,
                        uint64_t *ret)
{
    char text[32] = "";
    const bool is_read = getxattr(s->mount, name, text, sizeof text - 1) >= 0;
    *ret = strtoull(text, NULL, base);
    return is_read;
}

/* A mount of stock etcd accepts modes and attributes, but keeps them to itself.
 */
static bool read_kind_of_store(struct source *s)
{
    scoped_buf status = {0};
    if (file_read(s->mount, ".keelfs/status", &status, NULL) != ST_OK) {
        return false;
    }
    s->attrs.is_unsupported =
        strstr(buf_text(&status), "\nattributes: local\n") != NULL;
    return true;
}

/* A root is a file if one of its versions is. */
static bool is_file(const struct source *s, size_t root)
{
    struct ledger *l = s->side.ledger;
    const struct entry *base = &ledger_root(l, root)->base;
    struct stat found;
    if (base->kind != ENTRY_NONE) {
        return base->kind != ENTRY_DIRECTORY;
    }
    return (lstat(l->roots[root].source, &found) == 0 ||
            lstat(l->roots[root].local, &found) == 0) &&
           !S_ISDIR(found.st_mode);
}

static enum status open_root(struct source *s, size_t i, struct fault *reterr)
{
    char mount[PATH_MAX], shown[PATH_MAX], prefix[PATH_MAX] = "";
    const char *path = side_root(&s->side, i);
    struct source_root *root = &s->roots[i];
    if (!mount_table_find_path(path, mount, shown) || strcmp(shown, "/") != 0 ||
        (i > 0 && strcmp(mount, s->mount) != 0)) {
        return fault_set(reterr, ST_INVALID,
                         "%s is not on %s: correct SOURCE or --source", path,
                         i > 0 ? s->mount : "a keelfs mount");
    }
    memcpy(s->mount, mount, sizeof mount);
    if (getxattr(mount, "user.keelfs.key", prefix, sizeof prefix - 1) < 0) {
        return unreachable_mount(s, reterr);
    }
    scoped_buf key = {0};
    buf_puts(&key, prefix);
    key.size -= key.size > 0 && prefix[key.size - 1] == '/';
    buf_puts(&key, path + strlen(mount));
    root->key = arena_text(&s->arena, buf_bytes(&key));
    root->is_file = is_file(s, i);
    struct bytes directory = bytes_of(path);
    if (root->is_file) {
        directory.size = (size_t)(safe_path_last(path) - path) - 1;
    }
    root->directory = arena_text(&s->arena, directory);
    root->is_first_of_directory = true;
    for (size_t k = 0; k < i; k++) {
        root->is_first_of_directory &=
            strcmp(s->roots[k].directory, root->directory) != 0;
    }
    return ST_OK;
}

static const char *make_mark_key(struct source *s)
{
    const struct source_root *first = &s->roots[0];
    const char *name = safe_path_last(first->key);
    scoped_buf key = {0};
    if (first->is_file) {
        buf_printf(&key, "%.*s" MARK_NAME "-%.100s", (int)(name - first->key),
                   first->key, name);
    } else {
        buf_printf(&key, "%s/" MARK_NAME, first->key);
    }
    return arena_text(&s->arena, buf_bytes(&key));
}

enum status source_open(struct source *s, struct fault *reterr)
{
    enum status st = ST_OK;
    for (size_t i = 0; i < s->side.ledger->roots_count && st == ST_OK; i++) {
        st = open_root(s, i, reterr);
    }
    if (st == ST_OK) {
        const char *file = safe_path_last(side_root(&s->side, 0));
        s->mark_key = make_mark_key(s);
        trial_attrs_init(&s->attrs, s->roots[0].directory,
                         s->roots[0].is_file ? file : NULL, s->side.machine);
    }
    return st;
}

void source_close(struct source *s)
{
    trial_attrs_fini(&s->attrs);
    arena_fini(&s->arena);
}

int source_watch(const struct source *s, int eventfd)
{
    int error = 0;
    for (size_t i = 0; i < s->side.ledger->roots_count && error == 0; i++) {
        if (s->roots[i].is_first_of_directory) {
            error = change_log_watch(s->mount, s->roots[i].directory, eventfd);
        }
    }
    return error;
}

/* --- reading paths; these functions return 0 or an errno --- */

static void take_earlier(struct bytes value, struct share_path *p)
{
    p->earlier.count = 0;
    for (size_t at = 0; at + 8 <= value.size; at += 8) {
        versions_add(&p->earlier, get_u64(value.data + at));
    }
    if (p->earlier.count > 0 && p->earlier.all[p->earlier.count - 1] !=
                                    entry_fingerprint(p->key, &p->shared)) {
        p->earlier.count = 0;
    }
}

static void read_earlier(int fd, struct share_path *p)
{
    uint8_t value[sizeof p->earlier.all];
    const ssize_t size = fgetxattr(fd, KV_TRIAL_EARLIER, value, sizeof value);
    take_earlier((struct bytes){value, size > 0 ? (size_t)size : 0}, p);
}

/* Without a verdict of this cluster, each file's author matters (cmd-H4). */
static bool needs_authors(const struct source *s)
{
    const struct verdict *v = &s->attrs.verdict;
    return !s->attrs.is_unsupported &&
           (v->serial == 0 || v->cluster != s->attrs.cluster);
}

/* docs/guides/AUTHORS.md has the fields. */
static bool is_by_plain_keelfs(int fd)
{
    char author[1024] = "";
    (void)fgetxattr(fd, "user.keelfs.author", author, sizeof author - 1);
    const char *program = strstr(author, " program=keelfs");
    const char *end =
        program != NULL ? program + strlen(" program=keelfs") : "?";
    return *end == '\0' || *end == ' ';
}

static int read_attributes(const struct source *s, int fd, struct share_path *p)
{
    char revision[24] = "";
    if (p->revision == REVISION_UNKNOWN) {
        if (fgetxattr(fd, "user.keelfs.mod_revision", revision,
                      sizeof revision - 1) < 0 &&
            errno != ENODATA && errno != ENOENT && errno != ESTALE) {
            return errno;
        }
        p->revision = strtoll(revision, NULL, 10);
    }
    p->may_be_mirrored = needs_authors(s) && is_by_plain_keelfs(fd);
    if (s->side.ledger->joined != 0 && !entry_equal(&p->shared, &p->base)) {
        read_earlier(fd, p);
    }
    return 0;
}

/* A path that changes meanwhile comes up again in the next list. The store's
 * roles can deny this machine a file that it can list, which then stays as it
 * was. */
static int read_path(struct source *s, struct share_path *p, int64_t revision,
                     struct side_cursor *c)
{
    if (obstacle_of_key(p->key) != OBSTACLE_NONE) {
        p->shared = *ENTRY_MISSING;
        p->shared_obstacle = obstacle_of_key(p->key);
        p->revision = REVISION_UNKNOWN;
        return 0;
    }
    const bool is_root = p->key[1] == '\0';
    const struct place at = side_cursor_place(c, &s->side, p->key);
    scoped_reading r = {.fd = -1};
    int error = at.directory < 0 && !side_is_missing(errno) ? errno : 0;
    if (at.directory >= 0) {
        error = side_look(at, is_root, &r);
        error = error == 0 ? side_read(&s->side, at, is_root, &r) : error;
    }
    if (error == EAGAIN || error == ESTALE || (error == EACCES && !is_root)) {
        p->shared = p->shared.kind != ENTRY_NONE ? p->shared : p->base;
        p->revision = error == EACCES ? revision : REVISION_UNKNOWN;
        return 0;
    }
    if (error != 0) {
        return error;
    }
    mask_receive(p, &r.entry, r.closure);
    p->shared_obstacle = r.obstacle;
    p->revision = r.stat.st_mode != 0 ? revision : REVISION_UNKNOWN;
    p->earlier.count = 0;
    return r.entry.kind == ENTRY_FILE ? read_attributes(s, r.fd, p) : 0;
}

/* Takes only an ordinary file or a directory that is still as it was listed. */
static void take_stat(struct source *s, const struct listed_path *listed,
                      const struct script_stat *found)
{
    struct share_path *p = listed->path;
    const bool is_directory = listed->is_directory;
    struct entry e = {.kind = is_directory ? ENTRY_DIRECTORY : ENTRY_FILE,
                      .mode = found->mode & (is_directory ? 07777 : 0777),
                      .uid = found->uid,
                      .gid = found->gid};
    if (found->has_contents && found->revision == listed->revision &&
        found->mode == ((is_directory ? S_IFDIR : S_IFREG) | e.mode) &&
        (is_directory ||
         blobs_put(s->side.blobs, buf_bytes(&found->contents), &e) == 0)) {
        s->changes++;
        mask_receive(p, &e, found->closure);
        p->shared_obstacle = OBSTACLE_NONE;
        p->revision = found->revision;
        p->may_be_mirrored = false;
        take_earlier(buf_bytes(&found->earlier), p);
    }
}

static int read_batch(struct source *s, const struct listed_path **all,
                      size_t count)
{
    scoped_script t = {0};
    scoped_buf response = {0};
    for (size_t i = 0; i < count; i++) {
        const char *key = (const char *)all[i]->node.key.data;
        script_stat(&t,
                    (struct store_key){.top = s->roots[key_root(key)].key,
                                       .key = key,
                                       .is_directory = all[i]->is_directory},
                    true);
    }
    int error = script_run(&t, s->mount, &response);
    const char *at = buf_text(&response);
    for (size_t i = 0; i < count && error == 0; i++) {
        scoped_script_stat found = {0};
        error = script_next_stat(&at, &found) ? 0 : EIO;
        if (error == 0) {
            take_stat(s, all[i], &found);
        }
        if (s->on_path != NULL) {
            s->on_path(s->arg);
        }
    }
    return error;
}

/* A root directory is read singly, because its revision changes with each
 * trial. A batch names no authors, which matter only for files. */
static bool fits_batch(const struct source *s, const struct listed_path *listed)
{
    const struct share_path *p = listed->path;
    const bool is_root = key_rest(p->key)[0] == '\0';
    return listed->revision > 0 && listed->revision != p->revision &&
           (listed->is_directory ? !is_root : !needs_authors(s)) &&
           obstacle_of_key(p->key) == OBSTACLE_NONE;
}

/* Reading a file costs seven requests. What this leaves out, for whatever
 * reason, read_path() reads afterwards. */
static int read_in_batches(struct source *s, const struct source_list *list,
                           size_t batch_max)
{
    const struct listed_path *batch[BATCH_MAX];
    size_t count = 0;
    int error = 0;
    for (struct omap_node *n = omap_first(&list->paths);
         n != NULL && error == 0;) {
        const struct listed_path *listed = (struct listed_path *)n;
        if (fits_batch(s, listed)) {
            batch[count++] = listed;
        }
        n = omap_next(n);
        if (count == batch_max || (n == NULL && count > 0)) {
            error = read_batch(s, batch, count);
            count = 0;
        }
    }
    return error;
}

static void note_missing(struct source *s, struct share_path *p)
{
    s->changes +=
        p->shared.kind != ENTRY_NONE || p->shared_obstacle != OBSTACLE_NONE;
    p->shared_obstacle = OBSTACLE_NONE;
    mask_receive(p, ENTRY_MISSING, 0);
    p->revision = REVISION_UNKNOWN;
}

/* Finds the records of the listed paths, and notes that all others are missing.
 * The list and the ledger have the same order. */
static void match_list(struct source *s, const struct source_list *list)
{
    struct ledger *l = s->side.ledger;
    struct share_path *p = l->first;
    for (struct omap_node *n = omap_first(&list->paths); n != NULL;
         n = omap_next(n)) {
        struct listed_path *listed = (struct listed_path *)n;
        for (; p != NULL && bytes_compare(p->node.key, n->key) < 0;
             p = p->next) {
            note_missing(s, p);
        }
        const bool is_known = p != NULL && bytes_equal(p->node.key, n->key);
        listed->path = is_known ? p : ledger_get(l, (const char *)n->key.data);
        p = listed->path->next;
    }
    for (; p != NULL; p = p->next) {
        note_missing(s, p);
    }
}

/* Reads the paths whose versions are still not the listed ones, and counts the
 * changes in s->changes. The root's revision is mostly due to the trial
 * attributes. */
static int read_singly(struct source *s, const struct source_list *list,
                       struct buf *reterr_key)
{
    struct side_cursor c = {0};
    int error = 0;
    for (struct omap_node *n = omap_first(&list->paths);
         n != NULL && error == 0; n = omap_next(n)) {
        const int64_t revision = ((struct listed_path *)n)->revision;
        struct share_path *p = ((struct listed_path *)n)->path;
        const struct entry old = p->shared;
        const int64_t old_revision = p->revision;
        const enum obstacle old_obstacle = p->shared_obstacle;
        if (revision != REVISION_UNKNOWN && revision == old_revision) {
            continue;
        }
        error = read_path(s, p, revision, &c);
        s->changes += !entry_equal(&old, &p->shared) ||
                      old_obstacle != p->shared_obstacle ||
                      (old.kind == ENTRY_FILE && old_revision != p->revision);
        buf_puts(reterr_key, error != 0 ? p->key : "");
        if (s->on_path != NULL) {
            s->on_path(s->arg);
        }
    }
    side_cursor_close(&c);
    return error;
}

/* --- keeping up --- */

/* A new account changes the owners that the mount shows, without an event. */
static uint64_t name_accounts(void)
{
    scoped_buf all = {0};
    struct accounts accounts;
    (void)accounts_read(&accounts);
    for (enum account_kind kind = 0; kind < ACCOUNT_KINDS; kind++) {
        for (size_t i = 0; i < accounts.of[kind].count; i++) {
            write_u32(&all, accounts.of[kind].all[i].local_id);
            write_u32(&all, accounts.of[kind].all[i].name_id);
        }
    }
    accounts_fini(&accounts);
    return hash_of(buf_bytes(&all));
}

bool source_has_new_accounts(const struct source *s)
{
    return name_accounts() != s->side.ledger->accounts;
}

/* A restored cluster can have other contents at the same revisions. */
static int read_attrs(struct source *s, int64_t revision)
{
    struct ledger *l = s->side.ledger;
    s->attrs.verdict.serial = s->attrs.verdict.serial != 0
                                  ? s->attrs.verdict.serial
                                  : l->verdict_serial;
    const int error = trial_attrs_read(&s->attrs);
    if (error == 0 && l->joined != 0 &&
        (s->attrs.cluster != l->cluster ||
         s->attrs.verdict.serial < l->verdict_serial)) {
        l->revision = 0;
    }
    s->changes++;
    s->has_read_attrs = error == 0;
    s->attrs_revision = revision;
    return error;
}

static void expire(struct ledger *l)
{
    const uint64_t accounts = name_accounts();
    ledger_each(p, l)
    {
        const bool has_owner = (p->shared.uid | p->shared.gid) != 0;
        if (l->revision == 0 || (has_owner && accounts != l->accounts)) {
            p->revision = REVISION_UNKNOWN;
        }
    }
    l->accounts = accounts;
    l->revision = 1;
}

/* A listed mark counts even if it has gone since, because the list does. */
static int read_mark(struct source *s, const struct source_list *list)
{
    char path[PATH_MAX], machine[VERDICT_NAME_SIZE] = "";
    scoped_buf value = {0};
    int error = ENOENT;
    if (list->mark != MARK_ABSENT) {
        const int fd = side_open(
            AT_FDCWD,
            path_join(s->roots[0].directory, safe_path_last(s->mark_key), path),
            O_RDONLY | O_NONBLOCK, true);
        error = fd >= 0 ? file_read_rest(fd, &value, VERDICT_NAME_SIZE) : errno;
        (void)close(fd);
    }
    if (error == 0 || list->mark == MARK_LISTED) {
        verdict_name(buf_text(&value), machine);
        if (!bytes_equal(bytes_of(machine), buf_bytes(&value))) {
            verdict_name(MARK_UNKNOWN, machine);
        }
    }
    s->changes += strcmp(machine, s->mark) != 0;
    memcpy(s->mark, machine, sizeof machine);
    const bool is_known = machine[0] != '\0' || side_is_missing(error) ||
                          error == ESTALE || error == EACCES;
    return is_known ? 0 : error;
}

static int read_once(struct source *s, bool *ret_has_changed,
                     struct buf *reterr_key)
{
    struct source_list list = {0};
    int error = source_list_all(s, &list);
    const bool are_attrs_due = !s->has_read_attrs || list.attrs_revision == 0 ||
                               list.attrs_revision != s->attrs_revision;
    if (error == 0 && are_attrs_due) {
        error = read_attrs(s, list.attrs_revision);
    }
    uint64_t changes = s->changes;
    if (error == 0) {
        expire(s->side.ledger);
        match_list(s, &list);
        int failure = read_in_batches(s, &list, BATCH_MAX);
        if (failure == E2BIG) {
            failure = read_in_batches(s, &list, BATCH_SMALL);
        }
        if (failure == ETIMEDOUT) {
            (void)script_await_late_response(s);
        }
        /* So far, the ledger has only got the versions that the list names. */
        changes = list.is_of_one_revision ? s->changes : changes;
        error = read_singly(s, &list, reterr_key);
    }
    error = error == 0 ? read_mark(s, &list) : error;
    /* A verdict that is newer than the list may be about other files. */
    const struct verdict *v = &s->attrs.verdict;
    *ret_has_changed =
        s->changes != changes || (are_attrs_due && list.attrs_revision != 0 &&
                                  v->cluster == s->attrs.cluster &&
                                  v->version.revision > list.newest_revision);
    arena_fini(&list.arena);
    return error;
}

/* The members' limit changes when they restart with another flag. */
static void read_size_max(struct source *s)
{
    struct ledger *l = s->side.ledger;
    uint64_t size_max;
    if (read_number(s, "user.keelfs.size_max", 10, &size_max)) {
        s->changes += size_max != l->size_max;
        l->size_max = size_max;
    }
}

/* The last pass has read all paths at one revision, or shows that nothing has
 * changed while they were read. */
enum status source_refresh(struct source *s, struct fault *reterr)
{
    scoped_buf key = {0}, path = {0};
    const uint64_t cluster = s->attrs.cluster;
    uint64_t stale_since = 0;
    bool has_changed = true;
    int error = 0;
    if (!read_number(s, "user.keelfs.cluster_id", 16, &s->attrs.cluster) ||
        !read_kind_of_store(s)) {
        return unreachable_mount(s, reterr);
    }
    s->has_read_attrs &= s->attrs.cluster == cluster;
    read_size_max(s);
    for (int i = 0; i < PASSES_MAX && error == 0 && has_changed; i++) {
        error = read_once(s, &has_changed, &key);
    }
    /* A mount that has gone meanwhile would look like missing files. */
    const bool is_current =
        (read_number(s, "user.keelfs.stale_since", 10, &stale_since) ||
         (errno == ENODATA && file_exists(s->mount, ".keelfs"))) &&
        stale_since == 0;
    if (!is_current || (error != 0 && !source_is_reachable(s->mount))) {
        s->has_read_attrs = false;
        return unreachable_mount(s, reterr);
    }
    ledger_put_path(s->side.ledger, key.size > 0 ? buf_text(&key) : "A", true,
                    &path);
    return error == 0 ? ST_OK
                      : fault_sys(reterr, error, "cannot take a copy of %s",
                                  buf_text(&path));
}
