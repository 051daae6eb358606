#include "cmd/history/selection.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/common/progress.h"
#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/commands/keys.h"
#include "cmd/ctl/commands/mount_path.h"
#include "cmd/ctl/past_events.h"
#include "cmd/ctl/rpc.h"
#include "cmd/ctl/wait_progress.h"
#include "cmd/history/mount_cluster.h"
#include "lib/base/text.h"

#define PROBE_MS 500

struct selection select_keys(const char *argument, struct bytes key,
                             enum selection_kind kind)
{
    struct selection s = {.argument = argument,
                          .kind = kind,
                          .key = key,
                          .from = {key.size, (uint8_t *)key.data}};
    if (kind != SELECT_KEY) {
        s.end = keys_prefix_end(s.from);
        s.from = key.size == 0 ? keys_open_end() : s.from;
    }
    return s;
}

bool selection_has_key(const struct selection *s, struct bytes key)
{
    const struct bytes end = bytes_in(s->end);
    const int order = bytes_compare(key, bytes_in(s->from));
    const bool is_open = bytes_equal(end, bytes_in(keys_open_end()));
    return end.size == 0
               ? order == 0
               : order >= 0 && (is_open || bytes_compare(key, end) < 0);
}

Etcdserverpb__RangeRequest selection_first_request(const struct selection *s,
                                                   int64_t revision)
{
    return (Etcdserverpb__RangeRequest){.key = s->from,
                                        .range_end = s->end,
                                        .revision = revision,
                                        .keys_only = true,
                                        .limit = 1,
                                        .count_bounded = true};
}

const Etcdserverpb__RangeResponse *
selection_read_first(const struct selection *s, int64_t revision)
{
    const char *why;
    const Etcdserverpb__RangeResponse *r =
        rpc_try_range(selection_first_request(s, revision), &why);
    const enum status st = session_error().status;
    if (r == NULL && st != ST_DENIED && st != ST_COMPACTED &&
        st != ST_FUTURE_REVISION) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    return r;
}

static bool exists(const struct selection *s, int64_t revision)
{
    const Etcdserverpb__RangeResponse *r = selection_read_first(s, revision);
    return r != NULL && r->n_kvs > 0;
}

static bool is_known(const struct selection *s)
{
    struct history h = {.no_values = true, .enough = 1};
    const Etcdserverpb__RangeResponse *r = selection_read_first(s, 0);
    if (r == NULL || r->n_kvs > 0) {
        return r != NULL;
    }
    history_read(s->from, s->end, session_revision(r->header), &h);
    return h.count > 0;
}

static void require_our_cluster(const char *argument,
                                const struct mount_path *p)
{
    scoped_buf why = {0};
    if (mount_cluster_differs(p, &why)) {
        ctl_fail(
            CTL_ERROR,
            "'%s' is %s: set --endpoints to a member of the mount's cluster",
            argument, buf_text(&why));
    }
}

static void require_working_directory(const char *argument)
{
    char here[PATH_MAX];
    if (getcwd(here, sizeof here) == NULL && errno == ENOENT) {
        ctl_fail(CTL_ERROR,
                 "the working directory was removed: give the full path "
                 "instead of '%s'",
                 argument);
    }
}

static struct selection select_path(const char *argument,
                                    const struct mount_path *p,
                                    enum selection_kind of_file)
{
    const struct selection file =
        select_keys(argument, buf_bytes(&p->key), SELECT_KEY);
    const struct selection directory =
        select_keys(argument, buf_bytes(&p->prefix),
                    p->may_be_file ? SELECT_DIRECTORY : SELECT_PREFIX);
    if (p->may_be_directory && (p->is_directory || !p->may_be_file ||
                                (!is_known(&file) && is_known(&directory)))) {
        return directory;
    }
    struct selection s = select_keys(argument, file.key, of_file);
    s.directory = p->may_be_directory ? directory.key : BYTES_NONE;
    return s;
}

/* Returns `key`, and says so if its argument also names a file or directory. */
static struct selection prefer_key(const struct args *a, struct selection key,
                                   const struct mount_path *p,
                                   enum selection_kind of_file)
{
    static struct selection path;
    scoped_buf why = {0};
    const bool has_endpoints =
        args_typed(a, "endpoints") || getenv("ETCDCTL_ENDPOINTS") != NULL;
    if (!has_endpoints && mount_path_looks_like_file(key.argument, p)) {
        require_our_cluster(key.argument, p);
    } else if (mount_cluster_differs(p, &why)) {
        ctl_warn("'%s' is taken as a key. The path of that name is %s",
                 key.argument, buf_text(&why));
        return key;
    }
    if (mount_path_is_own_key(key.argument, p)) {
        return key;
    }
    path = select_path(key.argument, p, of_file);
    if (!bytes_equal(path.key, key.key) && is_known(&path)) {
        key.as_path = &path;
        ctl_warn("'%s' is both a key and a path on the mount %s, and is taken "
                 "as the key; for the path, give '%.*s'%s",
                 key.argument, p->mount_point, (int)path.key.size,
                 (const char *)path.key.data,
                 path.kind != key.kind && key.kind == SELECT_KEY
                     ? " with --prefix"
                     : "");
    }
    return key;
}

static struct selection resolve(const struct args *a, const char *argument,
                                const struct selection_options *options)
{
    static struct mount_path p;
    const struct selection key =
        select_keys(argument, bytes_of(argument), options->of_key);
    /* A key that exists must be usable while a mount hangs. */
    if (exists(&key, 0)) {
        return mount_path_probe(argument, PROBE_MS, &p)
                   ? prefer_key(a, key, &p, options->of_file)
                   : key;
    }
    const bool is_path = mount_path_find(argument, &p);
    if (strcmp(argument, ".") == 0 || strncmp(argument, "./", 2) == 0) {
        require_working_directory(argument);
    }
    if ((!is_path && p.refusal.text[0] == '\0') || is_known(&key)) {
        return is_path ? prefer_key(a, key, &p, options->of_file) : key;
    }
    if (!is_path) {
        ctl_fail(CTL_ERROR, "%s", p.refusal.text);
    }
    require_our_cluster(argument, &p);
    return select_path(argument, &p, options->of_file);
}

/* From another site, comparing a path's mount with the cluster takes seconds.
 */
struct selection selection_of(const struct args *a, const char *argument,
                              const struct selection_options *options)
{
    waiting_begin_amid_output("finding the keys", NULL);
    const struct selection s = resolve(a, argument, options);
    progress_end();
    return s;
}

void selection_widen(struct selection *s, int64_t revision)
{
    if (s->directory.size > 0 && revision > 0) {
        const struct selection all =
            select_keys(s->argument, s->directory, SELECT_DIRECTORY);
        *s = exists(&all, revision) ? all : *s;
    }
}

int64_t selection_revision(struct selection *s,
                           const struct revision_argument *r)
{
    const int64_t revision = revision_find(r, bytes_in(s->from));
    selection_widen(s, revision);
    return revision;
}

bool selection_file_key(const struct selection *s, ProtobufCBinaryData *ret)
{
    if (s->kind != SELECT_DIRECTORY) {
        return false;
    }
    const struct selection file = select_keys(
        s->argument, (struct bytes){s->key.data, s->key.size - 1}, SELECT_KEY);
    *ret = file.from;
    return selection_read_first(&file, 0) != NULL;
}

bool selection_below(const struct selection *s, struct selection *ret)
{
    if (s->kind != SELECT_KEY || s->key.size == 0 ||
        s->key.data[s->key.size - 1] != '/') {
        return false;
    }
    *ret = select_keys(s->argument, s->key, SELECT_PREFIX);
    return selection_read_first(ret, 0) != NULL;
}

const char *selection_why_unknown(const struct selection *s)
{
    static struct buf text;
    scoped_buf below = {0};
    if (is_known(s)) {
        return NULL;
    }
    buf_printf(&text, "'%s' has no history: ", s->argument);
    buf_printf(&text,
               s->kind == SELECT_KEY ? "the key %.*s does not exist"
                                     : "no key starts with %.*s",
               (int)s->key.size, (const char *)s->key.data);
    buf_puts(&text, ", and no such key has existed since the last compaction");
    buf_append(&below, s->key);
    if (below.size > 0 && below.data[below.size - 1] != '/') {
        buf_append_byte(&below, '/');
    }
    const struct selection directory =
        select_keys(s->argument, buf_bytes(&below), SELECT_PREFIX);
    if (s->kind == SELECT_KEY && exists(&directory, 0)) {
        buf_printf(&text, "; for the keys in that directory, use --prefix %.*s",
                   (int)below.size, (const char *)below.data);
    }
    buf_append_byte(&text, 0);
    return (const char *)text.data;
}

void selection_warn_if_unknown(const struct selection *s)
{
    const char *why = selection_why_unknown(s);
    if (why != NULL) {
        ctl_note("%s", why);
    }
}
