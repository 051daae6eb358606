/* Collects the files whose locks were lost, for one line of the log. A lease
 * takes all its locks with it, so a line names as many files as fit. */

#include <stdio.h>
#include <string.h>

#include "fs/core/path.h"
#include "fs/lock/state.h"
#include "lib/base/plural.h"
#include "lib/base/text.h"

#define INTERVAL_NS 2000000000LL /* between two lines */
#define EVENTS_MAX  100 /* of holders, until the mount's owner takes them */
#define NAMES_SIZE  800 /* no name is added to a list of this size */

/* The mount's owner asks for the line after every timer. */
static void wake_owner(struct fs *fs, struct fs_timer *timer)
{
    (void)fs;
    (void)timer;
}

void fs_loss_log_add(struct fs_locked *l)
{
    struct fs *fs = l->fs;
    struct fs_loss_log *log = &fs->locks->loss_log;
    if (l->own.count == 0 || l->is_loss_logged) {
        return;
    }
    l->is_loss_logged = true;
    if (log->names.size >= NAMES_SIZE) {
        log->omitted++;
        return;
    }
    /* The inode has the name after a rename or a crash, too. */
    const struct fs_node *n = fs_node_numbered(fs, l->own.locks[0].inode);
    buf_puts(&log->names, log->names.size > 0 ? ", '" : "'");
    fs_path_for_log(buf_bytes(&fs->prefix),
                    n != NULL ? fs_node_key(n) : buf_bytes(&l->name),
                    &log->names);
    buf_puts(&log->names, "'");
    if (!fs->stopping && log->next_ns > fs->now_ns) {
        log->timer.fire = wake_owner;
        fs_timer_set(fs, &log->timer, log->next_ns);
    }
}

bool fs_take_lost_locks(struct fs *fs, bool is_final, struct buf *to)
{
    struct fs_loss_log *log = &fs->locks->loss_log;
    if (log->names.size == 0 || (!is_final && fs->now_ns < log->next_ns)) {
        return false;
    }
    buf_append(to, buf_bytes(&log->names));
    if (log->omitted > 0) {
        buf_printf(to, " and %zu more %s", log->omitted,
                   plural(log->omitted, "file", "files"));
    }
    buf_clear(&log->names);
    log->omitted = 0;
    log->next_ns = fs->now_ns + INTERVAL_NS;
    return true;
}

struct fs_holder_event fs_loss_log_event(const struct fs *fs,
                                         const struct fs_node *n,
                                         uint32_t process)
{
    struct fs_holder_event e = {.process = process};
    scoped_buf path = {0};
    fs_path_for_log(buf_bytes(&fs->prefix), fs_node_key(n), &path);
    (void)snprintf(e.path, sizeof e.path, "%s", buf_text(&path));
    return e;
}

void fs_loss_log_holder(struct fs *fs, const struct fs_holder_event *e)
{
    struct buf *events = &fs->locks->holder_events;
    if (events->size / sizeof *e < EVENTS_MAX) {
        buf_append(events, (struct bytes){(const uint8_t *)e, sizeof *e});
    }
}

bool fs_next_holder_event(struct fs *fs, struct fs_holder_event *ret)
{
    struct buf *events = &fs->locks->holder_events;
    if (events->size == 0) {
        return false;
    }
    memcpy(ret, events->data, sizeof *ret);
    events->size -= sizeof *ret;
    memmove(events->data, events->data + sizeof *ret, events->size);
    return true;
}
