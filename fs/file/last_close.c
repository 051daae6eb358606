/* Finds out whether any process still has a handle's open file description.
 *
 * The kernel sends the same FLUSH for every close, including the last, and
 * close(2) does not wait for the RELEASE that follows. So this file searches
 * the descriptors of the processes that may have a copy: those that opened the
 * file, wrote to it or are closing it, and their children since the open. The
 * descriptor being closed has already left its table. A process whose parent
 * has exited is not among those children. It is found as an ancestor of the
 * closing process, or among the processes that are newer than the open.
 *
 * Descriptions of one file are distinguished by their access mode and offset,
 * which copies share. (kcmp(2) would be exact, but it waits for a process that
 * is in execve(), which may be closing this very file.) Two descriptions can
 * look alike, so a close is certainly the last only if every remaining
 * descriptor must belong to another handle.
 *
 * A program's children inherit its descriptors by accident. So once it has
 * written, two kinds of children that have not written do not count: those
 * with only close-on-exec copies, and hidden ones. That does not apply to a
 * shell, whose subshells keep such copies to restore a redirection.
 *
 * The search runs on the event loop, so it has a budget. If that runs out, or
 * another process is hidden, the result is FS_HELD_UNKNOWN, never FS_HELD_NOT.
 */

#include <fcntl.h>
#include <sys/stat.h>

#include "fs/file/handle.h"
#include "fs/file/handle_index.h"
#include "lib/base/must.h"

#define PROCESSES_MAX   64
#define DESCRIPTORS_MAX 32
/* The most system calls that one search may make, which take a few
 * milliseconds. */
#define BUDGET 1500
/* The same for the closing process's own descriptors, of which a server has
 * thousands. */
#define CLOSER_BUDGET 10000
#define CHEAP         64 /* budget of the first attempt to find children */
/* The most system calls that held_by_orphan() may make. */
#define ORPHANS_BUDGET 300

struct search {
    const struct fs *fs;
    const struct fs_handle *of;
    uint32_t groups[PROCESSES_MAX];
    size_t groups_count;
    struct fs_descriptor found[DESCRIPTORS_MAX];
    size_t found_count;
    /* The number of descriptors found. Unlike `found_count`, it includes
     * duplicates that have the same flags and offset. */
    size_t descriptors;
    /* The search for child processes has checked all thread IDs up to this one.
     * It is 0 if the system's most recently assigned thread ID is unknown. */
    uint32_t newest;
    size_t budget;
    bool incomplete;    /* a process or its descriptors could not be read */
    bool is_unsure;     /* a descriptor may be another file's */
    uint32_t closer;    /* the closing thread */
    bool by_program;    /* the opener closes, and is not a shell */
    bool has_idle_copy; /* a child that has not written has a close-on-exec copy
                         */
    bool has_large_child; /* its descriptors exceed the budget */
};

static bool has(const struct search *s, uint32_t group)
{
    for (size_t i = 0; i < s->groups_count; i++) {
        if (s->groups[i] == group) {
            return true;
        }
    }
    return false;
}

static void add_group(struct search *s, uint32_t group)
{
    if (has(s, group)) {
        return;
    }
    if (group != 0 && s->groups_count < PROCESSES_MAX) {
        s->groups[s->groups_count++] = group;
    } else {
        s->incomplete = true;
    }
}

static void add_descriptor(struct search *s, const struct fs_descriptor *d)
{
    if ((d->flags & O_ACCMODE) != (s->of->flags & O_ACCMODE)) {
        return;
    }
    s->descriptors++;
    for (size_t i = 0; i < s->found_count; i++) {
        if (s->found[i].offset == d->offset &&
            ((s->found[i].flags ^ d->flags) & ~O_CLOEXEC) == 0) {
            return;
        }
    }
    if (s->found_count < DESCRIPTORS_MAX) {
        s->found[s->found_count++] = *d;
    }
}

static bool has_data(const struct fs_handle *h)
{
    return h->writing != NULL && h->writing->wrote != FS_WROTE_NOTHING;
}

/* Whether the data is the opener's own. A shell that happens to open the file
 * as the wanted descriptor (`3>f`) closes no copy while only children write. */
static bool opener_has_written(const struct fs_handle *h)
{
    return h->has_original && has_data(h) &&
           (h->users_count == 1 ||
            fs_group_of(h->fs, h->writing->author_thread) == h->users[0]);
}

/* Returns false if the descriptors could not be read. */
static bool scan_descriptors(struct search *s, uint32_t group, uint32_t waits)
{
    const struct fs_system *system = &s->fs->system;
    const struct fs_file file = {.number = s->of->node->id,
                                 .device = s->fs->device,
                                 .rights = fs_rights_of(s->of->flags),
                                 .waits = waits,
                                 .closer = s->closer,
                                 .budget = &s->budget,
                                 .seen = s->fs->seen};
    struct fs_descriptor some[DESCRIPTORS_MAX];
    const size_t count =
        system->descriptors(group, &file, some, count_of(some));
    const bool is_idle = s->by_program && !fs_handle_has_user(s->of, group);
    const bool is_hidden = count == FS_UNSEEN && s->budget >= FS_FILE_COST;
    if (count >= count_of(some) &&
        !(is_idle && is_hidden && opener_has_written(s->of))) {
        s->incomplete = true;
        s->has_large_child |= is_idle && !is_hidden;
    }
    for (size_t i = 0; count != FS_UNSEEN && i < count; i++) {
        if (is_idle && (some[i].flags & O_CLOEXEC) != 0) {
            s->has_idle_copy = true;
        } else if (some[i].is_unsure) {
            /* Nothing connects an unrelated process's descriptor on an unknown
             * mount, such as a container's output, with this file. */
            s->is_unsure |= !some[i].is_unplaced || has(s, group);
        } else {
            add_descriptor(s, &some[i]);
        }
    }
    return count != FS_UNSEEN;
}

/* How many of the file's other handles with the same access mode may have a
 * descriptor in the searched processes, and how many must have one. */
struct others {
    size_t possible, certain;
};

/* Whether one of the first `count` searched processes uses the handle. */
static bool is_used_among(const struct search *s, size_t count,
                          const struct fs_handle *h)
{
    for (size_t i = 0; i < h->users_count; i++) {
        if (fs_groups_have(s->groups, count, h->users[i])) {
            return true;
        }
    }
    return false;
}

static struct others count_others(const struct search *s)
{
    struct others count = {0};
    for (size_t i = 0; i < s->groups_count; i++) {
        const struct fs_index_entry *e =
            fs_index_first(s->of->node, FS_BY_USER, s->groups[i]);
        for (; e != NULL; e = fs_index_next(e)) {
            const struct fs_handle *h = e->handle;
            if (h != s->of && !is_used_among(s, i, h) &&
                (h->flags & O_ACCMODE) == (s->of->flags & O_ACCMODE)) {
                count.possible++;
                count.certain += h->state == FS_HANDLE_FRESH;
            }
        }
    }
    return count;
}

/* Whether no other handle of the file has the same access mode. */
static bool is_only_handle(const struct fs_handle *of)
{
    const struct fs_index_entry *e =
        fs_index_first(of->node, FS_BY_MODE, (uint32_t)of->flags & O_ACCMODE);
    return e == NULL || (e->handle == of && fs_index_next(e) == NULL);
}

static bool hides(const struct search *s)
{
    return s->fs->system.hides != NULL && s->fs->system.hides();
}

static bool is_newer(const struct search *s, uint32_t group, uint32_t closer);

/* Finds children by reading the parent of every thread that started since the
 * open. Returns false if that would cost more than `limit`. */
static bool add_newer(struct search *s, size_t limit)
{
    const struct fs_system *system = &s->fs->system;
    const uint32_t newest = s->newest != 0 ? system->newest() : 0;
    if (newest == 0 || newest < s->newest ||
        newest - s->newest > limit / FS_FILE_COST ||
        (newest > s->newest && hides(s))) {
        return false;
    }
    s->budget -= (size_t)(newest - s->newest) * FS_FILE_COST;
    while (s->newest < newest) {
        if (has(s, system->parent(++s->newest))) {
            add_group(s, system->thread_group(s->newest));
        }
    }
    return true;
}

/* Finds the process's children in /proc/PID/task/TID/children. Returns false if
 * that fails or would cost more than `limit`. */
static bool add_children(struct search *s, uint32_t group, size_t limit)
{
    uint32_t children[PROCESSES_MAX];
    size_t left = limit;
    const size_t count =
        s->fs->system.children(group, s->fs->now_ns - s->of->opened_ns,
                               children, PROCESSES_MAX, &left);
    s->budget -= limit - left;
    /* With hidepid, only its ID shows that a child is older than the open. */
    const uint32_t newest = count > 0 && s->of->newest != 0 && hides(s)
                                ? s->fs->system.newest()
                                : 0;
    for (size_t i = 0; count != FS_UNSEEN && i < count; i++) {
        if (newest == 0 || is_newer(s, children[i], newest + 1)) {
            add_group(s, children[i]);
        }
    }
    return count != FS_UNSEEN;
}

/* Adds the process's children to the search. Either add_newer() or
 * add_children() may be cheaper, so each is first tried with a small budget.
 * `threaded` means that the process is known to have several threads. */
static bool add_forked(struct search *s, uint32_t group, bool threaded)
{
    const size_t cheap = s->budget < CHEAP ? s->budget : CHEAP;
    return add_newer(s, threaded ? cheap : 0) ||
           add_children(s, group, cheap) || add_newer(s, s->budget) ||
           add_children(s, group, s->budget);
}

/* Whether the process started after the open and before the process `closer`.
 * This is judged by process IDs, which may have wrapped around. */
static bool is_newer(const struct search *s, uint32_t group, uint32_t closer)
{
    const uint32_t from = s->of->newest;
    return from != 0 && (closer > from ? group > from && group < closer
                                       : group > from || group < closer);
}

/* Adds the ancestors from which the closing process inherited its
 * descriptor. */
static void add_ancestors(struct search *s, uint32_t closer)
{
    uint32_t up = closer;
    while (!s->incomplete && !fs_handle_has_user(s->of, up) &&
           (up = s->fs->system.parent(up)) > 1 && is_newer(s, up, closer)) {
        add_group(s, up);
    }
}

/* Searches for a descriptor in processes whose parent may have exited: those
 * that started after the file was opened and have not been searched yet. A busy
 * machine has too many to check them all. If the budget runs out, the result is
 * therefore FS_HELD_NOT, so that a close can still publish. The exception is a
 * write buffer that would empty the file: the result is then
 * FS_HELD_UNKNOWN. */
static enum fs_held held_by_orphan(struct search *s)
{
    const struct fs_system *system = &s->fs->system;
    const uint32_t from = s->of->newest;
    if (from == 0 || !is_only_handle(s->of)) {
        return FS_HELD_NOT;
    }
    const uint32_t newest = system->newest();
    s->budget = s->budget < ORPHANS_BUDGET ? s->budget : ORPHANS_BUDGET;
    uint32_t id = from + 1;
    for (; id <= newest && s->found_count == 0 && s->budget >= FS_FILE_COST;
         id++) {
        s->budget -= FS_FILE_COST;
        if (!has(s, id) && system->parent(id) != 0 &&
            system->thread_group(id) == id) {
            (void)scan_descriptors(s, id, 0);
        }
    }
    const struct fs_writing *w = s->of->writing;
    const bool empties = w != NULL && w->had > 0 && fs_writing_size(w) == 0;
    return s->found_count > 0            ? FS_HELD
           : id != newest + 1 && empties ? FS_HELD_UNKNOWN
                                         : FS_HELD_NOT;
}

static enum fs_held search(struct search *s, uint32_t process)
{
    add_group(s, process);
    for (size_t i = 0; i < s->of->users_count; i++) {
        add_group(s, s->of->users[i]);
    }
    add_ancestors(s, process);
    for (size_t i = 0; i < s->groups_count && !s->incomplete; i++) {
        const size_t left = s->budget;
        s->budget = i == 0 ? CLOSER_BUDGET : left;
        const bool is_seen =
            scan_descriptors(s, s->groups[i], i == 0 ? s->closer : 0);
        s->budget = i == 0 ? left : s->budget;
        if (s->found_count > 0 && s->found_count > count_others(s).possible) {
            return FS_HELD;
        }
        if (is_seen && !s->incomplete &&
            !add_forked(s, s->groups[i], s->closer != process)) {
            s->incomplete = true;
        }
    }
    if (s->incomplete) {
        return FS_HELD_UNKNOWN;
    }
    return s->descriptors > 0 && s->descriptors > count_others(s).certain
               ? FS_HELD_AMBIGUOUS
               : held_by_orphan(s);
}

enum fs_held fs_handle_held(struct fs_handle *h, uint32_t thread,
                            bool *ret_forks)
{
    const uint32_t process = fs_group_of(h->fs, thread);
    struct search s = {.fs = h->fs,
                       .of = h,
                       .newest = h->newest,
                       .budget = BUDGET,
                       .closer = thread,
                       .by_program = process == h->users[0] &&
                                     (h->has_original || thread != process)};
    const enum fs_held held = search(&s, process);
    *ret_forks = held != FS_HELD && (s.has_idle_copy || s.has_large_child);
    if (held == FS_HELD || (s.has_idle_copy && !has_data(h))) {
        return FS_HELD; /* the file may have been opened for the child */
    }
    if (s.is_unsure) {
        return FS_HELD_UNKNOWN;
    }
    return held == FS_HELD_NOT && s.has_idle_copy ? FS_HELD_AMBIGUOUS : held;
}

/* --- whether a writer is blocked --- */

static bool holder_may_be_blocked(const struct fs_handle *h)
{
    const struct fs_system *system = &h->fs->system;
    struct search s = {
        .fs = h->fs, .of = h, .newest = h->newest, .budget = BUDGET};
    for (size_t i = 0; i < h->users_count; i++) {
        add_group(&s, h->users[i]);
    }
    for (size_t i = 0; i < s.groups_count && !s.incomplete; i++) {
        if (system->may_be_blocked(s.groups[i], &s.budget) ||
            !add_forked(&s, s.groups[i], false)) {
            return true;
        }
    }
    const bool is_incomplete = s.incomplete;
    const uint32_t newest = h->newest != 0 ? system->newest() : 0;
    for (uint32_t id = h->newest + 1; id <= newest && s.budget >= FS_FILE_COST;
         id++) {
        s.budget -= FS_FILE_COST;
        if (!has(&s, id) && system->parent(id) != 0 &&
            system->may_be_blocked(id, &s.budget)) {
            (void)scan_descriptors(&s, id, 0); /* it may be an orphan */
        }
    }
    return is_incomplete || s.found_count > 0;
}

bool fs_writers_may_be_blocked(const struct fs_writing *w)
{
    list_each (at, &w->views) {
        const struct fs_handle *h = container_of(at, struct fs_handle, shown);
        if (h->shows == FS_SHOWS_EDITED &&
            (w->fs->system.may_be_blocked == NULL ||
             holder_may_be_blocked(h))) {
            return true;
        }
    }
    return false;
}
