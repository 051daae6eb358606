#include "cmd/history/mount_cluster.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/past_events.h"
#include "cmd/ctl/rpc.h"
#include "cmd/history/selection.h"
#include "lib/base/text.h"

#define SAMPLE_KEYS 100

enum verdict { UNKNOWN, SAME, DIFFERENT };

/* Appends the key's path below the mount's root. Returns false for a directory,
 * and for a key that the mount may show under another name. */
static bool put_path(struct buf *to, const struct mount_path *p,
                     struct bytes key)
{
    const struct bytes top = buf_bytes(&p->root_key);
    if (top.size == 0 || key.size <= top.size || !bytes_starts_with(key, top) ||
        key.size - top.size > NAME_MAX / 2) {
        return false;
    }
    for (size_t i = top.size; i < key.size; i++) {
        const uint8_t c = key.data[i];
        const bool begins_name = key.data[i - 1] == '/';
        if (c < ' ' || c > '~' || c == '%' ||
            (begins_name && (c == '/' || c == '.'))) {
            return false;
        }
    }
    buf_append(to, bytes_after(key, top.size));
    return key.data[key.size - 1] != '/';
}

/* Compares the time of an event with the one in the mount's change log. */
static enum verdict compare_time(const struct mount_path *p,
                                 const struct change *c)
{
    const int64_t revision = c->event->kv->mod_revision;
    scoped_buf all = {0}, one = {0}, line = {0}, start = {0};
    struct moment logged;
    /* Each member gives its own time to revisions that it migrates from etcd.
     */
    if (c->author.size == 0) {
        return UNKNOWN;
    }
    buf_printf(&all, "log@%" PRId64 "/%%all", revision);
    buf_printf(&one, "log@%" PRId64 "/", revision);
    if (mount_path_read_control(p, buf_text(&all), &line) == EACCES &&
        put_path(&one, p, bytes_in(c->event->kv->key))) {
        (void)mount_path_read_control(p, buf_text(&one), &line);
    }
    buf_printf(&start, "{\"revision\":%" PRId64 ",\"time\":\"", revision);
    if (!bytes_starts_with(buf_bytes(&line), buf_bytes(&start))) {
        return UNKNOWN;
    }
    line.size = start.size + strcspn(buf_text(&line) + start.size, "\"");
    if (!moment_parse(buf_text(&line) + start.size, 0, MOMENT_LOCAL, &logged)) {
        return UNKNOWN;
    }
    return logged.time_ns == c->time_ns ? SAME : DIFFERENT;
}

/* Compares the first selected event from revision `first` on, unless the mount,
 * which is at revision `reached`, does not have it yet. */
static enum verdict compare_event(const struct mount_path *p,
                                  const struct selection *s, int64_t first,
                                  int64_t reached)
{
    struct history h = {
        .no_values = true, .authors = true, .after = first - 1, .enough = 1};
    if (selection_read_first(s, 0) == NULL) {
        return UNKNOWN;
    }
    history_read(s->from, s->end, reached, &h);
    return h.count > 0 && h.changes[0].event->kv->mod_revision <= reached
               ? compare_time(p, &h.changes[0])
               : UNKNOWN;
}

/* Returns true if the mount lacks the key at that revision, or has another
 * value. */
static bool value_differs(const struct mount_path *p, struct bytes key,
                          int64_t revision)
{
    scoped_buf name = {0}, theirs = {0};
    const char *why;
    buf_printf(&name, "at/%" PRId64 "/", revision);
    if (mount_path_read_control(p, buf_text(&name), &theirs) != EISDIR ||
        !put_path(&name, p, key)) {
        return false;
    }
    const int error = mount_path_read_control(p, buf_text(&name), &theirs);
    if (error != 0 || theirs.size == MOUNT_PATH_READ_MAX) {
        return error == ENOENT;
    }
    const Etcdserverpb__RangeResponse *ours =
        RPC_TRY(&why, range, .key = data_of(key), .revision = revision);
    return ours != NULL && ours->n_kvs == 1 &&
           !bytes_equal(bytes_in(ours->kvs[0]->value), buf_bytes(&theirs));
}

/* Samples the newest of the first files, because a copy of a cluster shares its
 * older history. */
static bool files_differ(const struct mount_path *p, struct bytes key,
                         enum selection_kind kind, int64_t reached)
{
    const struct selection s = select_keys("", key, kind);
    const Mvccpb__KeyValue *newest = NULL;
    const char *why;
    const Etcdserverpb__RangeResponse *r = RPC_TRY(
        &why, range, .key = s.from, .range_end = s.end, .revision = reached,
        .limit = SAMPLE_KEYS, .keys_only = true, .count_bounded = true);
    for (size_t i = 0; r != NULL && i < r->n_kvs; i++) {
        scoped_buf path = {0};
        if (put_path(&path, p, bytes_in(r->kvs[i]->key)) &&
            (newest == NULL ||
             r->kvs[i]->mod_revision > newest->mod_revision)) {
            newest = r->kvs[i];
        }
    }
    if (newest == NULL) { /* the files may have been deleted */
        return !p->exists && compare_event(p, &s, 1, reached) == DIFFERENT;
    }
    const struct selection file =
        select_keys("", bytes_in(newest->key), SELECT_KEY);
    return value_differs(p, file.key, reached) ||
           compare_event(p, &file, newest->mod_revision, reached) == DIFFERENT;
}

static bool history_differs(const struct mount_path *p)
{
    const struct bytes key = buf_bytes(&p->key), prefix = buf_bytes(&p->prefix);
    scoped_buf text = {0};
    if (mount_path_read_control(p, "revision", &text) != 0) {
        return false;
    }
    const int64_t reached = strtoll(buf_text(&text), NULL, 10);
    const struct selection all =
        select_keys("", buf_bytes(&p->root_key), SELECT_PREFIX);
    const struct selection own =
        select_keys("", p->is_directory ? prefix : key, SELECT_KEY);
    /* This read is linearizable, so no mount of the cluster was ahead of it. */
    const Etcdserverpb__RangeResponse *now =
        selection_read_first(own.key.size > 0 ? &own : &all, 0);
    if (now != NULL && session_revision(now->header) < reached) {
        return true;
    }
    if (reached < 1 || now == NULL) {
        return false;
    }
    const enum verdict latest = compare_event(p, &all, reached, reached);
    if (latest != UNKNOWN) {
        return latest == DIFFERENT;
    }
    return (p->may_be_file && files_differ(p, key, SELECT_KEY, reached)) ||
           (p->may_be_directory &&
            files_differ(p, prefix, SELECT_PREFIX, reached));
}

bool mount_cluster_differs(const struct mount_path *p, struct buf *ret_why)
{
    if (p->cluster_id == 0) {
        return false;
    }
    const uint64_t id = session_members(false)->header->cluster_id;
    if (p->cluster_id == id && !history_differs(p)) {
        return false;
    }
    buf_printf(ret_why,
               "on the mount %s of cluster %" PRIx64 ", but %s belongs to ",
               p->mount_point, p->cluster_id, session_current_endpoint());
    if (p->cluster_id == id) {
        buf_puts(ret_why, "another cluster with the same ID");
    } else {
        buf_printf(ret_why, "cluster %" PRIx64, id);
    }
    return true;
}
