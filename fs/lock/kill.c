/* lost_locks=kill: kills the holders of locks before other mounts can get those
 * locks.
 *
 * Holders are found in /proc. A holder has the file open, and either requested
 * the lock, opened the file for it, or descends from a process that did. If
 * there is no such process, the descriptor must have been passed to another:
 * then every process that has the file open without having opened it is a
 * holder. A process whose descriptors are hidden is a holder only if it opened
 * the file for the lock. The holders' descendants are killed too. */

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "fs/file/handle.h"
#include "fs/lock/state.h"
#include "fs/proc/procfs.h"
#include "lib/base/must.h"

struct groups {
    uint32_t *ids;
    size_t count;
};

static void add(struct groups *g, uint32_t id)
{
    g->ids = xrealloc(g->ids, (g->count + 1) * sizeof *g->ids);
    g->ids[g->count++] = id;
}

static bool has(const struct groups *g, uint32_t id)
{
    for (size_t i = 0; i < g->count; i++) {
        if (g->ids[i] == id) {
            return true;
        }
    }
    return false;
}

/* Whether the process is in the set, or descends from a process in it. */
static bool descends(const struct fs *fs, uint32_t id, const struct groups *g)
{
    for (size_t i = 0; id > 1 && i < FS_ANCESTORS_MAX; i++) {
        if (has(g, id)) {
            return true;
        }
        id = fs->system.parent(id);
    }
    return false;
}

/* Returns 1 if the process has the file open, 0 if not, or FS_UNSEEN if its
 * descriptors are hidden. A descriptor with O_PATH, such as the kubelet's of a
 * subPath, cannot have a lock. A process that is unrelated to the lock needs a
 * descriptor that is certainly on this mount. */
static size_t has_open(const struct fs *fs, uint32_t id, uint64_t number,
                       bool is_related)
{
    const struct fs_file file = {.number = number, .device = fs->device};
    struct fs_descriptor all[16];
    const size_t count = fs->system.descriptors(id, &file, all, count_of(all));
    for (size_t i = 0; count != FS_UNSEEN && i < count; i++) {
        if ((all[i].flags & O_PATH) == 0 &&
            (is_related || !all[i].is_unplaced)) {
            return 1;
        }
    }
    return count == FS_UNSEEN ? FS_UNSEEN : 0;
}

static void all_processes(struct groups *ret)
{
    struct fs_proc all = fs_proc_open(0, "");
    for (uint32_t id; fs_proc_next_id(&all, &id);) {
        if (id > 1 && id != (uint32_t)getpid()) {
            add(ret, id);
        }
    }
    fs_proc_close(&all);
}

/* Sorts the processes that use the file into two sets. `holders` gets each
 * process that requested a lock, or opened the descriptor through which one was
 * requested. `others` gets the rest. Returns the inode's ID, or 0 if the file
 * is not open. */
static uint64_t classify_users(const struct fs_locked *l,
                               struct groups *holders, struct groups *others)
{
    const struct fs *fs = l->fs;
    uint64_t number = 0;
    for (size_t i = 0; i < l->own.count; i++) {
        const struct fs_lock *lock = &l->own.locks[i];
        if (lock->kind == FS_LOCK_MAPPING) {
            /* A mapping lock belongs to the mount, and not to a process. */
            continue;
        }
        add(holders, fs->system.thread_group(lock->pid));
        add(holders, fs->system.thread_group(lock->opener));
    }
    list_each (at, &fs->handles) {
        const struct fs_handle *h = container_of(at, struct fs_handle, link);
        if (fs_lock_number(h->node) != l->number) {
            continue;
        }
        number = h->node->id;
        for (size_t i = 0; i < h->users_count; i++) {
            if (!has(holders, h->users[i])) {
                add(others, h->users[i]);
            }
        }
    }
    return holders->count > 0 ? number : 0;
}

/* Whether this process opened the file, and not an earlier one with the same
 * ID. */
static bool has_opened(const struct fs_locked *l, uint32_t id)
{
    list_each (at, &l->fs->handles) {
        const struct fs_handle *h = container_of(at, struct fs_handle, link);
        if (fs_lock_number(h->node) == l->number && h->users_count > 0 &&
            h->users[0] == id &&
            fs_process_is_older(id, l->fs->now_ns - h->opened_ns)) {
            return true;
        }
    }
    return false;
}

static void kill_holders(const struct fs_locked *l)
{
    const struct fs *fs = l->fs;
    struct groups all = {.count = 0};
    struct groups holders = {.count = 0};
    struct groups others = {.count = 0};
    struct groups found = {.count = 0};
    all_processes(&all);
    const uint64_t number = classify_users(l, &holders, &others);
    for (size_t i = 0; number != 0 && i < l->own.count; i++) {
        const uint32_t id = l->own.locks[i].opener;
        if (has(&all, id) && has_open(fs, id, number, true) == FS_UNSEEN &&
            has_opened(l, id)) {
            add(&found, id);
        }
    }
    for (int handed_on = 0;
         number != 0 && handed_on < (found.count == 0 ? 2 : 1); handed_on++) {
        for (size_t i = 0; i < all.count; i++) {
            const uint32_t id = all.ids[i];
            if ((handed_on != 0 ? !descends(fs, id, &others)
                                : descends(fs, id, &holders)) &&
                has_open(fs, id, number, handed_on == 0) == 1) {
                add(&found, id);
            }
        }
    }
    for (size_t i = 0; i < all.count; i++) {
        if (descends(fs, all.ids[i], &found)) {
            fs->locks->killed_count += kill((pid_t)all.ids[i], SIGKILL) == 0;
        }
    }
    free(all.ids);
    free(holders.ids);
    free(others.ids);
    free(found.ids);
}

size_t fs_holders_killed(const struct fs *fs)
{
    return fs->locks->killed_count;
}

void fs_lock_kill_holders(struct fs *fs)
{
    list_each (at, &fs->locks->all) {
        const struct fs_locked *l = container_of(at, struct fs_locked, link);
        if (l->own.count != 0 && fs->mount_point != NULL) {
            kill_holders(l);
        }
    }
}
