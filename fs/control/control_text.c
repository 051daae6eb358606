/* The texts of the control directory: facts from kv_status(), and what follows
 * from them for whoever wonders why a write was refused. */

#include "fs/control/control_text.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "fs/core/access/closed.h"
#include "fs/core/path.h"
#include "fs/core/quorum.h"
#include "fs/lock/state.h"
#include "lib/base/must.h"
#include "lib/kv/author.h"
#include "lib/kv/hidden_leader.h"

#define LINE_SIZE_MAX 2048 /* bytes; a member's name may have 1024 */

/* One line; what is not printable comes from a member's name and would make
 * two lines of one. */
static __attribute__((format(printf, 2, 3))) void add(struct buf *to,
                                                      const char *format, ...)
{
    char line[LINE_SIZE_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    for (char *at = line; *at != '\0'; at++) {
        if ((unsigned char)*at < ' ' || *at == 0x7f) {
            *at = '?';
        }
    }
    buf_append(to, bytes_of(line));
    buf_append_byte(to, '\n');
}

/* The member's name, or "-" when it is not known. */
static const char *name_of(const struct kv_status *s, uint64_t id)
{
    for (size_t i = 0; i < s->members_count; i++) {
        if (s->members[i].id == id && s->members[i].name[0] != '\0') {
            return s->members[i].name;
        }
    }
    return "-";
}

static const char *role_of(const struct kv_status *s)
{
    switch (s->role) {
    case KV_ROLE_UNKNOWN:
        break;
    case KV_FOLLOWER:
        return "follower";
    case KV_CANDIDATE:
        return "candidate";
    case KV_LEADER:
        return "leader";
    }
    return "unknown";
}

/* --- what is wrong --- */

/* The n-th reason for which writes, or some, are refused; NULL: no more. */
static const char *trouble(const struct kv_status *s, size_t n)
{
    const struct {
        bool applies;
        const char *text;
    } troubles[] = {
        {s->corrupt,
         "alarm CORRUPT: this member serves no requests, because its data "
         "differs from that of the other members; remove this member from the "
         "cluster, and add it again with an empty data directory"},
        {s->leader == 0,
         "no leader is known: the quorum is lost, this member is cut off from "
         "the others, or an election is in progress"},
        {s->leader != 0 && s->unreachable_since_ns != 0,
         "the leader does not respond: the quorum is lost, or this member is "
         "cut off from the others"},
        {s->leader != 0 && !s->writable && s->unreachable_since_ns == 0,
         "this member is stopping, and accepts no writes"},
        {s->disk_full, "the store's disk is full"},
        {s->quota_bytes != 0 && s->used_bytes >= s->quota_bytes && !s->no_space,
         "the store has reached its quota (size limit): only deletes are "
         "accepted until there is space"},
        {s->no_space, "alarm NOSPACE: a member's store has reached its quota "
                      "(size limit), so only deletes are accepted until "
                      "there is space; if that member is down, then run "
                      "'keelfs alarm disarm'"},
    };
    for (size_t i = 0; i < count_of(troubles); i++) {
        if (troubles[i].applies && n-- == 0) {
            return troubles[i].text;
        }
    }
    return NULL;
}

/* Returns the host's warnings, which `memory` holds. *ret_cause is the problem
 * that the host reports before them, or NULL. It knows more than the status,
 * which a remote mount has only from the last member that responded. */
static const char *ask_host(const struct fs *fs, struct buf *memory,
                            const char **ret_cause)
{
    const struct fs_host *host = fs->options.host;
    if (host != NULL && host->warnings != NULL) {
        host->warnings(host->arg, memory);
    }
    buf_append_byte(memory, 0);
    char *rest = (char *)memory->data;
    const bool has_cause = rest[0] != '\0' && strncmp(rest, "warning:", 8) != 0;
    *ret_cause = has_cause ? strsep(&rest, "\n") : NULL;
    return rest != NULL ? rest : "";
}

/* --- the files --- */

static void add_leader(const struct kv_status *s, const char *label,
                       struct buf *to)
{
    const char *name = name_of(s, s->leader);
    if (s->leader == 0) {
        add(to, "%snone", label);
    } else if (s->leader == KV_LEADER_HIDDEN) {
        add(to, "%sunknown", label);
    } else if (name[0] == '-' && name[1] == '\0') {
        add(to, "%s%" PRIx64, label, s->leader);
    } else {
        add(to, "%s%s", label, name);
    }
}

static void add_history(const struct kv_history *h, struct buf *to)
{
    const time_t since_s = h->since_s;
    char since[40] = "unknown";
    struct tm utc;
    if (since_s > 0 && gmtime_r(&since_s, &utc) != NULL) {
        (void)strftime(since, sizeof since, "%Y-%m-%dT%H:%M:%SZ", &utc);
    }
    add(to, "history_since: %s", since);
    add(to, "history_budget: %s", h->budget ? "on" : "off");
    add(to, "history_min_age: %" PRId64 "s", h->min_age_s);
}

static void add_status(const struct fs *fs, const struct kv_status *s,
                       const char *cause, struct buf *to)
{
    const char *refusal =
        fs->options.read_only
            ? "this mount is read-only, because it has the mount option ro"
        : cause != NULL ? cause
                        : trouble(s, 0);
    add(to, "name: %s", name_of(s, s->header.member_id));
    add(to, "member_id: %" PRIx64, s->header.member_id);
    add(to, "cluster_id: %" PRIx64, s->header.cluster_id);
    add(to, "role: %s", role_of(s));
    add_leader(s, "leader: ", to);
    add(to, "leader_id: %" PRIx64, kv_leader_id(s->leader));
    add(to, "term: %" PRIu64, s->header.raft_term);
    add(to, "revision: %" PRId64, s->header.revision);
    add(to, "compact_revision: %" PRId64, s->compact_revision);
    add(to, "applied: %" PRIu64, s->applied);
    add(to, "members: %zu", s->members_count);
    /* A leader gives up when it does not hear from a majority, and a member
     * forgets the leader it does not hear from. */
    add(to, "quorum: %s",
        s->leader != 0 && s->unreachable_since_ns == 0 ? "yes" : "no");
    add(to, "writable: %s%s", refusal == NULL ? "yes" : "no, ",
        refusal == NULL ? "" : refusal);
    if (s->plain) {
        add(to, "attributes: local");
    }
    add(to, "keys: %" PRIu64, s->keys_count);
    add(to, "store_bytes: %" PRIu64, s->size_bytes);
    add(to, "store_used_bytes: %" PRIu64, s->used_bytes);
    add(to, "store_quota_bytes: %" PRIu64, s->quota_bytes);
    add(to, "log_bytes: %" PRIu64, s->log_bytes);
    add(to, "log_entries: %" PRIu64, s->log_entries);
    add_history(&s->history, to);
    add(to, "failed_saves: %" PRIu64, fs->saves.failed);
    add(to, "early_closes: %" PRIu64, fs->saves.early_closes);
    add(to, "waiting_saves: %" PRIu64, fs->saves.waiting);
    if (fs->options.host != NULL) {
        add(to, "version: %s", fs->options.host->version);
    }
    fs_closed_describe(fs, to);
}

static void add_members(const struct kv_status *s, struct buf *to)
{
    for (size_t i = 0; i < s->members_count; i++) {
        const struct kv_member *m = &s->members[i];
        add(to, "%" PRIx64 " %s%s%s%s", m->id, name_of(s, m->id),
            m->id == s->leader ? " leader" : "", m->is_self ? " self" : "",
            m->is_learner ? " learner" : "");
    }
}

static void add_health(const struct fs *fs, const struct kv_status *s,
                       const char *cause, struct buf *to)
{
    if (cause != NULL) {
        add(to, "%s", cause);
    }
    for (size_t i = 0; cause == NULL && trouble(s, i) != NULL; i++) {
        add(to, "%s", trouble(s, i));
    }
    const time_t since = fs_stale_since_s(fs, s);
    struct tm utc;
    char text[32];
    if (since != 0 && gmtime_r(&since, &utc) != NULL &&
        strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%SZ", &utc) > 0) {
        add(to,
            "stale since %s: this mount cannot reach the cluster, so it is "
            "read-only and shows the last known state of the files",
            text);
    }
    if (s->denied) {
        add(to,
            "the cluster denies this mount access, so the mount receives no "
            "updates; check the credentials and roles of the mount's user");
    }
    if (s->damaged) {
        add(to, "%s", KV_DAMAGED_TEXT);
    }
    if (s->not_joined) {
        add(to, "%s", KV_NOT_JOINED_TEXT);
    }
    if (s->no_state) {
        add(to,
            "this member is new, and has not received the cluster's data yet");
    } else if (s->disk_stalled) {
        add(to, "%s", KV_DISK_STALLED_TEXT);
    } else if (s->behind) {
        add(to, "this member is far behind the leader: reads are slow or stale "
                "until the member has caught up");
    }
    if (to->size == 0) {
        add(to, "ok");
    }
    /* The remedy for a full store depends on what fills it. */
    if (s->history.near_quota) {
        add(to, "warning: %s", kv_quota_warning(&s->history));
    }
}

struct locks_text {
    const struct kv_status *status;
    struct buf *to, path;
};

/* The member stands in for an empty `machine`. */
static void add_locks_of(struct locks_text *t, const char *what,
                         struct bytes machine, uint64_t member,
                         const struct fs_lock_table *table)
{
    scoped_buf name = {0};
    kv_author_value_text(&name, machine);
    for (size_t i = 0; i < table->count; i++) {
        const struct fs_lock *l = &table->locks[i];
        char end[24] = "";
        if (l->end != FS_LOCK_END) {
            (void)snprintf(end, sizeof end, "%" PRIu64, l->end);
        }
        add(t->to, "%s %s %s %" PRIu64 "-%s %s %" PRIu32 " %.*s", what,
            fs_lock_kind_name(l->kind), l->exclusive ? "write" : "read",
            l->start, end,
            name.size > 0 ? buf_text(&name) : name_of(t->status, member),
            l->pid, (int)t->path.size, (const char *)t->path.data);
    }
}

/* With a filter, each file's lines go there from `to`. */
static void add_locks(const struct fs *fs, const struct kv_status *s,
                      struct buf *to, struct fs_filter *filter)
{
    struct locks_text t = {.status = s, .to = to};
    const struct bytes own =
        kv_author_field(fs->options.lock_author, KV_AUTHOR_HOST);
    list_each (at, &fs->locks->all) {
        const struct fs_locked *l = container_of(at, struct fs_locked, link);
        struct fs_lock_table waits = {.count = 0};
        buf_clear(&t.path);
        if (!fs_path_of(buf_bytes(&fs->prefix), fs_locked_name(l), true,
                        &t.path)) {
            continue; /* not shown here */
        }
        add_locks_of(&t, "has", own, s->header.member_id, &l->own);
        list_each (o, &l->others) {
            const struct fs_lock_other *other = fs_lock_other_at(o);
            add_locks_of(&t, "has", buf_bytes(&other->machine),
                         other->record.member, &other->record.held);
        }
        fs_locked_waiters(l, &waits);
        add_locks_of(&t, "waits", own, s->header.member_id, &waits);
        fs_lock_table_fini(&waits);
        list_each (o, &l->others) {
            const struct fs_lock_other *other = fs_lock_other_at(o);
            add_locks_of(&t, "waits", buf_bytes(&other->machine),
                         other->record.member, &other->record.waits);
        }
        if (filter != NULL) {
            fs_filter_add(filter, fs_locked_name(l), 0, 1, buf_bytes(to));
            buf_clear(to);
        }
    }
    buf_fini(&t.path);
}

void fs_control_locks(struct fs *fs, struct fs_filter *to)
{
    struct kv_status s;
    struct buf lines = {.size = 0};
    kv_status(fs->kv, &s);
    add_locks(fs, &s, &lines, to);
    buf_fini(&lines);
}

void fs_control_text(struct fs *fs, enum fs_vkind file, struct buf *to)
{
    must(to->size == 0);
    struct kv_status s;
    struct buf memory = {.size = 0};
    const char *cause = NULL, *warnings = "";
    if (file == FS_V_STATUS || file == FS_V_HEALTH || file == FS_V_LEADER ||
        file == FS_V_MEMBERS) {
        warnings = ask_host(fs, &memory, &cause);
    }
    kv_status(fs->kv, &s);
    if (cause != NULL && !s.writable) {
        s.leader = 0; /* it is from before the outage */
    }
    switch (file) {
    case FS_V_STATUS:
        add_status(fs, &s, cause, to);
        break;
    case FS_V_LEADER:
        add_leader(&s, "", to);
        break;
    case FS_V_MEMBERS:
        add_members(&s, to);
        break;
    case FS_V_REVISION:
        add(to, "%" PRId64, s.header.revision);
        break;
    case FS_V_HEALTH:
        add_health(fs, &s, cause, to);
        buf_append(to, bytes_of(warnings));
        break;
    case FS_V_LOCKS:
        add_locks(fs, &s, to, NULL);
        break;
    case FS_V_METRICS:
        if (fs->options.host != NULL) {
            fs->options.host->metrics(fs->options.host->arg, to);
        }
        break;
    default:
        break;
    }
    buf_fini(&memory);
}
