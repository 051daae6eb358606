#include "cmd/election/timer_stamp.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>

#include "admin/deploy/leaders.h"
#include "cmd/ctl/message.h"
#include "lib/base/text.h"

#define STAMP_PREFIX "/var/lib/systemd/timers/stamp-"

/* Returns 0 if the stamp is missing. */
static int64_t read_stamp(const char *path)
{
    struct stat facts;
    return stat(path, &facts) == 0
               ? facts.st_mtim.tv_sec * SECOND_NS + facts.st_mtim.tv_nsec
               : 0;
}

/* Gives the local stamp file the time of the cluster's copy, and restarts the
 * timer, because systemd reads that file only when the timer starts. A timer
 * that requires its service must not start it meanwhile. */
static void restart_timer(const struct timer_stamp *s, const char *path)
{
    const struct timespec at = {.tv_sec = s->stored_ns / SECOND_NS,
                                .tv_nsec = s->stored_ns % SECOND_NS};
    if (utimensat(AT_FDCWD, path, (struct timespec[]){at, at}, 0) != 0) {
        ctl_warn("%s will not make up a missed run: cannot change '%s': %s",
                 s->timer, path, strerror(errno));
    } else if (!systemctl("try-restart", "--job-mode=ignore-dependencies",
                          s->timer)) {
        ctl_warn("%s could not be restarted to make up a missed run", s->timer);
    }
}

/* Returns true if the request for `key` has succeeded. If it was denied, this
 * term makes no further requests; after other failures, the next call of
 * timer_stamp_sync() retries. */
static bool succeeds(struct timer_stamp *s, struct bytes key, enum status st)
{
    if (st == ST_DENIED) {
        ctl_warn("%s will not make up a missed run: this machine's user may "
                 "not read and write '%.*s'",
                 s->timer, (int)key.size, (const char *)key.data);
        s->state = STAMP_DENIED;
    }
    return st == ST_OK;
}

static bool fetch(struct timer_stamp *s, struct service *cluster,
                  struct bytes key)
{
    scoped_arena arena = {0};
    struct response found;
    uint64_t ns;
    const struct kv_range_spec range = {.keys.key = key};
    if (!succeeds(s, key, service_read(cluster, range, &arena, &found, NULL))) {
        return false;
    }
    const bool is_stored = found.count == 1 && text_number(found.items[0].value,
                                                           10, INT64_MAX, &ns);
    s->stored_ns = is_stored ? (int64_t)ns : 0;
    return true;
}

static void store(struct timer_stamp *s, struct service *cluster,
                  struct bytes key, int64_t ns)
{
    scoped_arena arena = {0};
    scoped_buf value = {0};
    struct response unused;
    buf_printf(&value, "%" PRId64, ns);
    const struct kv_op put = {.type = KV_OP_PUT,
                              .put = {.key = key, .value = buf_bytes(&value)}};
    const struct kv_txn_spec txn = {.success = &put, .success_count = 1};
    if (succeeds(s, key, service_write(cluster, txn, &arena, &unused, NULL))) {
        s->stored_ns = ns;
    }
}

void timer_stamp_sync(struct timer_stamp *s, const struct elected_unit *u,
                      struct service *cluster, bool has_run)
{
    scoped_buf key = {0}, path = {0};
    if (s->timer == NULL) {
        return;
    }
    buf_printf(&key, "%s" LEADERS_LAST_RUN, u->lock);
    buf_printf(&path, STAMP_PREFIX "%s", s->timer);
    if (s->state == STAMP_UNREAD && fetch(s, cluster, buf_bytes(&key))) {
        s->state = STAMP_FOLLOWED;
        if (!has_run && s->stored_ns != 0 &&
            s->stored_ns != read_stamp(buf_text(&path))) {
            restart_timer(s, buf_text(&path));
        }
    }
    const int64_t local_ns = read_stamp(buf_text(&path));
    if (s->state == STAMP_FOLLOWED && local_ns != 0 &&
        local_ns != s->stored_ns) {
        store(s, cluster, buf_bytes(&key), local_ns);
    }
}
