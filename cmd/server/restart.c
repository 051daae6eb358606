/* Decides which mounts of the previous process are kept, and saves the mounts
 * of a stopping process. */

#include "cmd/server/restart.h"

#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "cmd/common/signals.h"
#include "cmd/server/fdstore.h"
#include "cmd/server/options/paths.h"
#include "lib/base/codec.h"
#include "lib/base/log.h"
#include "lib/base/path.h"

/* Whether `device` is mounted at `path`. This uses only the kernel's cached
 * attributes, because a request to the mount would block. */
static bool is_mounted_at(const char *path, dev_t device)
{
    struct statx found;
    return statx(AT_FDCWD, path, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT,
                 STATX_TYPE, &found) == 0 &&
           makedev(found.stx_dev_major, found.stx_dev_minor) == device;
}

static void write_settings(const struct restart_settings *s, struct buf *to)
{
    write_sized(to, bytes_of(s->options));
    write_sized(to, bytes_of(s->user));
}

void restart_identity(const struct restart_settings *s, struct buf *ret)
{
    struct statx found;
    buf_clear(ret);
    write_settings(s, ret);
    if (s->data_dir != NULL &&
        statx(AT_FDCWD, s->data_dir, 0, STATX_INO | STATX_BTIME, &found) == 0) {
        write_varint(ret, found.stx_ino);
        write_svarint(ret, found.stx_btime.tv_sec);
        write_varint(ret, found.stx_btime.tv_nsec);
    }
}

void restart_warn(const char *path, const char *why)
{
    log_warn("cannot keep the previous process's mount '%s', because %s; "
             "programs that have it open must reopen their files and renew "
             "their watches",
             path, why);
}

void restart_discard(struct handover_mount *m)
{
    if (m->is_stored) {
        fdstore_remove_all(m->device);
    }
    handover_close(m);
    if (!m->is_stored || is_mounted_at(m->path, m->device)) {
        fs_detach(m->path);
    }
    m->is_stored = false;
}

/* Returns the path in the settings at which that device is mounted, or NULL. */
static const char *path_of(const struct restart_settings *s, dev_t device)
{
    char resolved[PATH_MAX];
    for (size_t i = 0; i < s->paths_count; i++) {
        if (paths_resolve(s->paths[i], resolved, sizeof resolved, NULL) ==
                ST_OK &&
            is_mounted_at(resolved, device)) {
            return s->paths[i];
        }
    }
    return NULL;
}

/* A mount that the service manager has passed to this process. */
struct candidate {
    struct fs_waiting waiting;
    /* Why the mount's saved state is unreadable, or "". */
    struct fault fault;
    bool is_decided;
};

/* Returns what has changed since the mount was stored, or NULL. */
static const char *find_change(const struct restart_settings *s,
                               const struct fs_waiting *w)
{
    struct buf identity = {.size = 0};
    const char *change = "the mount options or the user have changed";
    write_settings(s, &identity);
    if (bytes_starts_with(buf_bytes(&w->identity), buf_bytes(&identity))) {
        restart_identity(s, &identity);
        change = bytes_equal(buf_bytes(&w->identity), buf_bytes(&identity))
                     ? NULL
                     : "the data directory is a different one";
    }
    buf_fini(&identity);
    return change;
}

static bool is_inside(const char *path, const char *mount_point)
{
    return path != NULL && strlen(path) > strlen(mount_point) &&
           path_is_within(path, mount_point) &&
           path[strlen(mount_point) +
                strspn(path + strlen(mount_point), "/.")] != '\0';
}

/* Whether a path in the settings lies inside this mount point; the server will
 * refuse such settings. The paths are compared as text, because resolving them
 * would block on the mount. */
static bool hides_a_path(const struct restart_settings *s, const char *point)
{
    bool hides = is_inside(s->data_dir, point);
    for (size_t i = 0; i < s->paths_count; i++) {
        hides |= is_inside(s->paths[i], point);
    }
    for (size_t i = 0; i < s->needed_count; i++) {
        hides |= is_inside(s->needed[i].path, point);
    }
    return hides;
}

/* If `why` is NULL, keeps the mount by adding it to `to`. Otherwise discards
 * the mount, and `why` is the reason. */
static void decide(const struct fdstore_mount *stored, struct candidate *c,
                   const char *path, const char *why, struct handover *to)
{
    struct handover unusable = {.count = 0};
    const char *saved = (const char *)c->waiting.mount_point.data;
    struct handover_mount *m =
        handover_add(why == NULL ? to : &unusable, path != NULL    ? path
                                                   : saved != NULL ? saved
                                                                   : "");
    m->is_stored = true;
    m->device = stored->device;
    m->stored = stored->fds;
    m->revision = c->waiting.revision;
    m->has_crashed = !c->waiting.is_clean;
    if (why != NULL) {
        restart_warn(m->path, why);
        restart_discard(m);
    }
    handover_fini(&unusable);
    buf_fini(&c->waiting.identity);
    buf_fini(&c->waiting.mount_point);
    c->is_decided = true;
}

static void receive(const struct restart_settings *s,
                    const struct fdstore_mount *stored, struct candidate *c,
                    struct handover *to)
{
    struct pollfd connection = {.fd = stored->fds.device};
    const char *path = path_of(s, stored->device);
    const char *why = NULL;
    if (c->fault.text[0] != '\0') {
        why = c->fault.text;
    } else if (connection.fd < 0 || poll(&connection, 1, 0) != 0) {
        why = "it was unmounted or aborted";
    } else if (path == NULL) {
        why = "it is no longer mounted at a path that the settings name";
    } else if (!fdstore_is_possible()) {
        why = "the descriptor store is switched off or too small";
    } else {
        why = find_change(s, &c->waiting);
    }
    decide(stored, c, path, why, to);
}

void restart_receive(const struct restart_settings *s, bool is_reload,
                     struct handover *ret)
{
    struct fdstore_mount *stored;
    const size_t count = fdstore_init(s->paths_count, is_reload, &stored);
    struct candidate *all = xcalloc(count + 1, sizeof *all);
    for (size_t i = 0; i < count; i++) {
        struct candidate *c = &all[i];
        if (stored[i].fds.journal < 0) {
            c->fault = (struct fault){"its saved state is missing"};
        } else if (fs_journal_describe(stored[i].fds.journal, &c->waiting,
                                       &c->fault) == ST_OK &&
                   hides_a_path(s, (const char *)c->waiting.mount_point.data)) {
            decide(&stored[i], c, NULL, "the settings name a path inside it",
                   ret);
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (!all[i].is_decided) {
            receive(s, &stored[i], &all[i], ret);
        }
    }
    free(all);
    free(stored);
}

void restart_leave(struct handover *h)
{
    const bool unmounts = signals_first() != 0 && signals_first() != SIGTERM;
    for (size_t i = 0; i < h->count; i++) {
        struct handover_mount *m = &h->mounts[i];
        struct fault fault;
        if (m->fd < 0 && (!m->is_stored || !unmounts)) {
            /* The mount was already discarded, or never left the descriptor
             * store. */
            continue;
        }
        if (!m->is_stored || unmounts) {
            restart_discard(m);
        } else if (fs_journal_add_state(m->stored.journal, buf_bytes(&m->state),
                                        &fault) != ST_OK) {
            log_error("unmounting '%s', because its state cannot be saved: %s",
                      m->path, fault.text);
            restart_discard(m);
        } else {
            /* If systemd cannot store this descriptor, requests that are
             * waiting for a file lock fail, but the mount survives. */
            (void)fdstore_add(m->device, FDSTORE_REQUESTS, m->fd);
            log_info("'%s' stays mounted, and its calls wait for the next "
                     "process",
                     m->path);
        }
    }
}
