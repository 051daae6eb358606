#include "tests/sim/program.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdlib.h>

#include "lib/base/fiber.h"
#include "lib/base/must.h"
#include "tests/sim/internal.h"

#define DESCRIPTORS_MAX 8
#define PID_FIRST       8000000
#define ASKER_FIRST     32
#define LIST_SIZE       160 /* small, so that a listing spans several replies */

#define BYTES_OF(x) ((struct bytes){(const uint8_t *)&(x), sizeof(x)})

/* An open file description, which duplicated descriptors share. */
struct description {
    struct mount *mount;
    uint64_t node, handle, offset;
    int flags;
    bool is_directory;
    bool flocked;
    uint32_t copies;
};

struct program {
    struct programs *all;
    struct task task;
    struct event next;
    struct member *member; /* NULL once the program or its mount has ended */
    struct mount *mount;
    bool lives;
    uint32_t pid, parent;
    int64_t born_ns;
    bool killed;
    struct description *files[DESCRIPTORS_MAX];

    struct fiber *caller; /* the fiber that waits for a response, or NULL */
    int64_t called_ns;
    bool answered;
    int error;
    uint64_t node;
    struct buf answer;
};

struct programs {
    struct sim *sim;
    struct prng prng; /* separate from the simulator's */
    uint32_t pids;
    struct program list[PROGRAMS_MAX];
};

/* A global, because the mounts' queries about processes carry no context
 * pointer. */
static struct programs *asked;

/* --- responses --- */

static void answer(struct program *p, int error)
{
    struct fiber *caller = p->caller;
    p->answered = true;
    p->error = error;
    if (caller != NULL) {
        fiber_go(caller);
    }
}

static int wait_for(struct program *p)
{
    p->caller = fiber_now();
    p->called_ns = p->all->sim->now_ns;
    while (!p->answered) {
        fiber_wait();
    }
    p->caller = NULL;
    p->answered = false;
    return p->member != NULL ? p->error : ENOTCONN;
}

static struct program *program_of(struct task *t)
{
    return container_of(t, struct program, task);
}

static void replied(struct fuse_asker *a, int error, struct bytes body)
{
    struct program *p = program_of(container_of(a, struct task, asker));
    buf_clear(&p->answer);
    buf_append(&p->answer, body);
    answer(p, error);
}

static int ask(struct program *p, uint32_t opcode, uint64_t node,
               struct bytes head, struct bytes tail)
{
    if (p->member == NULL) {
        return ENOTCONN;
    }
    task_ask(&p->task, opcode, node, head, tail, replied);
    return wait_for(p);
}

static void locked(struct task *t)
{
    answer(program_of(t), 0);
}

static int lock(struct program *p, uint64_t inode)
{
    if (p->member == NULL) {
        return ENOTCONN;
    }
    task_lock(&p->task, inode, true, locked);
    return wait_for(p);
}

static int lock_shared(struct program *p, uint64_t inode)
{
    if (p->member == NULL) {
        return ENOTCONN;
    }
    task_lock(&p->task, inode, false, locked);
    return wait_for(p);
}

static void found(struct task *t, int error, uint64_t node)
{
    struct program *p = program_of(t);
    p->node = node;
    answer(p, error);
}

static int look_up(struct program *p, uint64_t parent, const char *name,
                   uint64_t *ret)
{
    *ret = 0;
    if (p->member == NULL) {
        return ENOTCONN;
    }
    task_look_up(&p->task, parent, name, found);
    const int error = wait_for(p);
    *ret = p->node;
    return error;
}

/* --- system calls --- */

static void wake(struct sim *s, struct event *e)
{
    struct program *p = container_of(e, struct program, next);
    struct member *m = p->member;
    (void)s;
    answer(p, 0);
    if (m != NULL) {
        member_serve(m);
    }
}

void program_sleep(struct program *p, int64_t ns)
{
    struct sim *s = p->all->sim;
    sim_at(s, &p->next, s->now_ns + ns, wake);
    (void)wait_for(p);
}

/* Begins a system call after a random delay, so that it starts outside any
 * member's loop iteration. */
static void enter(struct program *p)
{
    program_sleep(p, (int64_t)prng_below(&p->all->prng, 4 * MS));
    if (p->member != NULL) {
        task_begin(&p->task, mount_kernel(p->mount));
    }
}

static int leave_with(struct program *p, const char *call, const char *path,
                      int result)
{
    sim_note(p->all->sim, "program %u on %u %s%s: %d", p->pid - PID_FIRST,
             p->member != NULL ? member_number(p->member) : 0, call, path,
             result);
    if (p->member != NULL) {
        task_end(&p->task);
    }
    return result;
}

static int leave(struct program *p, const char *call, int result)
{
    return leave_with(p, call, "", result);
}

/* Resolves all but the last component of the path, and copies that to
 * `name`. */
static int walk(struct program *p, const char *path, uint64_t *ret, char *name)
{
    *ret = FUSE_ROOT_ID;
    for (;;) {
        const char *end = strchrnul(path, '/');
        must((size_t)(end - path) < NAME_SIZE);
        memcpy(name, path, (size_t)(end - path));
        name[end - path] = '\0';
        if (*end == '\0') {
            return 0;
        }
        const int error = look_up(p, *ret, name, ret);
        if (error != 0 || !p->task.found_directory) {
            return error != 0 ? error : ENOTDIR;
        }
        path = end + 1;
    }
}

static struct bytes text_of(const char *text)
{
    return (struct bytes){(const uint8_t *)text, strlen(text) + 1};
}

/* Makes a call by path; `carry_out` gets the directory and the name. As in
 * Linux, the path is resolved once more after ESTALE. */
static int by_path(struct program *p, const char *call, const char *path,
                   int (*carry_out)(struct program *p, uint64_t directory,
                                    const char *name, const void *arg),
                   const void *arg)
{
    int result = ESTALE;
    enter(p);
    for (int i = 0; i < 2 && result == ESTALE; i++) {
        char name[NAME_SIZE];
        uint64_t directory;
        if (i > 0 && p->member != NULL) {
            task_end(&p->task);
            task_begin(&p->task, mount_kernel(p->mount));
            p->task.revalidates = true;
        }
        result = walk(p, path, &directory, name);
        result = result != 0 ? result : carry_out(p, directory, name, arg);
    }
    return leave_with(p, call, path, result < 0 ? -result - 1 : -result);
}

/* --- descriptors --- */

/* Encodes a descriptor as a negative result, which by_path() passes through. */
static int as_descriptor(int fd)
{
    return -fd - 1;
}

static int describe(struct program *p, uint64_t node, struct bytes opened,
                    int flags, bool is_directory)
{
    struct fuse_open_out out;
    struct description *d = xcalloc(1, sizeof *d);
    int fd = 0;
    must(opened.size >= sizeof out);
    memcpy(&out, opened.data, sizeof out);
    *d = (struct description){.mount = p->mount,
                              .node = node,
                              .handle = out.fh,
                              .flags = flags & ~(O_CREAT | O_EXCL | O_TRUNC),
                              .is_directory = is_directory,
                              .copies = 1};
    kernel_hold(mount_kernel(p->mount), node);
    while (p->files[fd] != NULL) {
        must(++fd < DESCRIPTORS_MAX);
    }
    p->files[fd] = d;
    return as_descriptor(fd);
}

static int create(struct program *p, uint64_t directory, const char *name,
                  int flags)
{
    const struct fuse_create_in in = {.flags = (uint32_t)flags, .mode = 0644};
    const int error =
        ask(p, FUSE_CREATE, directory, BYTES_OF(in), text_of(name));
    if (error != 0) {
        return error;
    }
    const struct bytes b = buf_bytes(&p->answer);
    const uint64_t node = task_made(&p->task, directory, name, b);
    return describe(p, node, bytes_after(b, sizeof(struct fuse_entry_out)),
                    flags, false);
}

static int open_at(struct program *p, uint64_t directory, const char *name,
                   const void *arg)
{
    const int flags = *(const int *)arg;
    uint64_t node;
    int error = (flags & O_CREAT) != 0 ? lock(p, directory) : 0;
    error = error != 0 ? error : look_up(p, directory, name, &node);
    if ((flags & O_CREAT) != 0 && error == ENOENT) {
        return create(p, directory, name, flags);
    }
    if (error != 0) {
        return error;
    }
    if ((flags & O_EXCL) != 0) {
        return EEXIST;
    }
    if ((flags & O_CREAT) != 0) {
        task_unlock(&p->task, directory);
    }
    const bool is_directory = p->task.found_directory;
    const struct fuse_open_in in = {
        .flags = (uint32_t)(flags & ~(O_CREAT | O_EXCL))};
    error = is_directory != ((flags & O_DIRECTORY) != 0)
                ? is_directory ? EISDIR : ENOTDIR
                : ask(p, is_directory ? FUSE_OPENDIR : FUSE_OPEN, node,
                      BYTES_OF(in), BYTES_NONE);
    return error != 0
               ? error
               : describe(p, node, buf_bytes(&p->answer), flags, is_directory);
}

int program_open(struct program *p, const char *path, int flags)
{
    return by_path(p, "opens ", path, open_at, &flags);
}

/* Releases a description after its last descriptor was closed. */
static void release(struct program *p, struct description *d)
{
    const struct fuse_release_in in = {
        .fh = d->handle,
        .flags = (uint32_t)d->flags,
        .release_flags = d->flocked ? FUSE_RELEASE_FLOCK_UNLOCK : 0,
        .lock_owner = d->handle};
    if (p->member != NULL) {
        mount_tell(d->mount, d->is_directory ? FUSE_RELEASEDIR : FUSE_RELEASE,
                   d->node, BYTES_OF(in));
        kernel_let_go(mount_kernel(d->mount), d->node);
    }
    free(d);
}

/* Flushes a description after one of its descriptors was closed. */
static int flush(struct program *p, struct description *d)
{
    const struct fuse_flush_in in = {.fh = d->handle, .lock_owner = p->pid};
    const int error =
        d->is_directory ? 0
                        : ask(p, FUSE_FLUSH, d->node, BYTES_OF(in), BYTES_NONE);
    if (--d->copies == 0) {
        release(p, d);
    }
    return error;
}

int program_close(struct program *p, int fd)
{
    enter(p);
    struct description *d = p->files[fd];
    p->files[fd] = NULL;
    return leave(p, "closes", -flush(p, d));
}

int program_exit(struct program *p, bool killed)
{
    struct description *files[DESCRIPTORS_MAX];
    int error = 0;
    enter(p);
    memcpy(files, p->files, sizeof files);
    memset(p->files, 0, sizeof p->files);
    p->killed = killed;
    for (int fd = 0; fd < DESCRIPTORS_MAX; fd++) {
        if (files[fd] != NULL) {
            const int told = flush(p, files[fd]);
            error = error != 0 ? error : told;
        }
    }
    (void)leave(p, killed ? "is killed" : "exits", -error);
    for (size_t i = 0; i < PROGRAMS_MAX; i++) {
        struct program *child = &p->all->list[i];
        child->parent = child->parent == p->pid ? 1 : child->parent;
    }
    p->member = NULL;
    p->lives = false;
    return -error;
}

int program_read(struct program *p, int fd, void *to, size_t size)
{
    enter(p);
    struct description *d = p->files[fd];
    const struct fuse_read_in in = {.fh = d->handle,
                                    .offset = d->offset,
                                    .size = (uint32_t)size,
                                    .read_flags = FUSE_READ_LOCKOWNER,
                                    .lock_owner = p->pid,
                                    .flags = (uint32_t)d->flags};
    const int error = ask(p, FUSE_READ, d->node, BYTES_OF(in), BYTES_NONE);
    if (error != 0) {
        return leave(p, "reads", -error);
    }
    const struct bytes b = buf_bytes(&p->answer);
    must(b.size <= size);
    memcpy(to, b.data, b.size);
    d->offset += b.size;
    return leave(p, "reads", (int)b.size);
}

int program_write(struct program *p, int fd, struct bytes b)
{
    enter(p);
    struct description *d = p->files[fd];
    const struct fuse_write_in in = {.fh = d->handle,
                                     .offset = d->offset,
                                     .size = (uint32_t)b.size,
                                     .write_flags = FUSE_WRITE_LOCKOWNER,
                                     .lock_owner = p->pid,
                                     .flags = (uint32_t)d->flags};
    int error = lock(p, d->node);
    error = error != 0 ? error : ask(p, FUSE_WRITE, d->node, BYTES_OF(in), b);
    d->offset += error == 0 ? b.size : 0;
    return leave(p, "writes", -error);
}

int program_sync(struct program *p, int fd)
{
    enter(p);
    const struct description *d = p->files[fd];
    const struct fuse_fsync_in in = {.fh = d->handle};
    int error = lock(p, d->node);
    error = error != 0 ? error
                       : ask(p, FUSE_FSYNC, d->node, BYTES_OF(in), BYTES_NONE);
    return leave(p, "syncs", -error);
}

int program_truncate(struct program *p, int fd, uint64_t size)
{
    enter(p);
    const struct description *d = p->files[fd];
    const struct fuse_setattr_in in = {.valid = FATTR_SIZE | FATTR_FH |
                                                FATTR_LOCKOWNER,
                                       .fh = d->handle,
                                       .size = size,
                                       .lock_owner = p->pid};
    int error = lock(p, d->node);
    error = error != 0
                ? error
                : ask(p, FUSE_SETATTR, d->node, BYTES_OF(in), BYTES_NONE);
    return leave(p, "truncates", -error);
}

void program_seek(struct program *p, int fd, uint64_t offset)
{
    p->files[fd]->offset = offset;
}

static void interrupt(struct sim *s, struct event *e)
{
    const struct program *p = container_of(e, struct program, next);
    (void)s;
    if (p->member != NULL && p->task.asker.on_reply != NULL) {
        mount_interrupt(p->mount, &p->task.asker);
        member_serve(p->member);
    }
}

static int change_lock(struct program *p, int fd, enum lock_kind kind,
                       uint32_t type, int64_t waits_ns)
{
    struct sim *s = p->all->sim;
    enter(p);
    struct description *d = p->files[fd];
    const struct fuse_lk_in in = {
        .fh = d->handle,
        .owner = kind == LOCK_FCNTL ? p->pid : d->handle,
        .lk = {.end = INT64_MAX, .type = type, .pid = p->pid},
        .lk_flags = kind == LOCK_FLOCK ? FUSE_LK_FLOCK : 0};
    d->flocked = d->flocked || kind == LOCK_FLOCK;
    if (waits_ns > 0) {
        sim_at(s, &p->next, s->now_ns + waits_ns, interrupt);
    }
    const int error = ask(p, waits_ns > 0 ? FUSE_SETLKW : FUSE_SETLK, d->node,
                          BYTES_OF(in), BYTES_NONE);
    heap_remove(&s->events, &p->next.at);
    return leave(p, type == F_UNLCK ? "unlocks" : "locks", -error);
}

int program_lock(struct program *p, int fd, enum lock_kind kind, bool alone,
                 int64_t waits_ns)
{
    return change_lock(p, fd, kind, alone ? F_WRLCK : F_RDLCK, waits_ns);
}

int program_unlock(struct program *p, int fd, enum lock_kind kind)
{
    return change_lock(p, fd, kind, F_UNLCK, 0);
}

/* --- names --- */

static int make_at(struct program *p, uint64_t directory, const char *name,
                   const void *arg)
{
    const struct fuse_mkdir_in in = {.mode = 0755};
    uint64_t node;
    (void)arg;
    int error = lock(p, directory);
    error = error != 0 ? error : look_up(p, directory, name, &node);
    if (error != ENOENT) {
        return error != 0 ? error : EEXIST;
    }
    error = ask(p, FUSE_MKDIR, directory, BYTES_OF(in), text_of(name));
    if (error == 0) {
        (void)task_made(&p->task, directory, name, buf_bytes(&p->answer));
    }
    return error;
}

int program_mkdir(struct program *p, const char *path)
{
    return by_path(p, "makes ", path, make_at, NULL);
}

static int remove_at(struct program *p, uint64_t directory, const char *name,
                     const void *arg)
{
    const uint32_t opcode = *(const uint32_t *)arg;
    uint64_t node;
    int error = lock(p, directory);
    error = error != 0 ? error : look_up(p, directory, name, &node);
    if (error == 0 && p->task.found_directory != (opcode == FUSE_RMDIR)) {
        error = opcode == FUSE_RMDIR ? ENOTDIR : EISDIR;
    }
    error = error != 0 ? error : lock(p, node);
    error = error != 0 ? error
                       : ask(p, opcode, directory, BYTES_NONE, text_of(name));
    if (error == 0) {
        task_removed(&p->task, directory, name);
    }
    return error;
}

int program_rmdir(struct program *p, const char *path)
{
    const uint32_t opcode = FUSE_RMDIR;
    return by_path(p, "removes directory ", path, remove_at, &opcode);
}

int program_unlink(struct program *p, const char *path)
{
    const uint32_t opcode = FUSE_UNLINK;
    return by_path(p, "unlinks ", path, remove_at, &opcode);
}

static int stat_at(struct program *p, uint64_t directory, const char *name,
                   const void *arg)
{
    const struct fuse_getattr_in in = {.dummy = 0};
    uint64_t node;
    (void)arg;
    const int error = look_up(p, directory, name, &node);
    return error != 0 ? error
                      : ask(p, FUSE_GETATTR, node, BYTES_OF(in), BYTES_NONE);
}

int program_stat(struct program *p, const char *path)
{
    return by_path(p, "stats ", path, stat_at, NULL);
}

static size_t depth_of(const char *path)
{
    size_t depth = 0;
    for (; *path != '\0'; path++) {
        depth += *path == '/';
    }
    return depth;
}

struct move {
    const char *from, *to;
};

static int rename_at(struct program *p, uint64_t directory, const char *name,
                     const void *arg)
{
    const struct move *m = arg;
    uint64_t other, node, target;
    char other_name[NAME_SIZE], names[2 * NAME_SIZE];
    int error = walk(p, m->to, &other, other_name);
    if (error != 0) {
        return error;
    }
    if (other != directory) { /* lock the shallower directory first */
        const bool first = depth_of(m->from) <= depth_of(m->to);
        error = lock(p, RENAME_LOCK);
        error = error != 0 ? error : lock(p, first ? directory : other);
        error = error != 0 ? error : lock(p, first ? other : directory);
    } else {
        error = lock(p, directory);
    }
    error = error != 0 ? error : look_up(p, directory, name, &node);
    if (error != 0) {
        return error;
    }
    const bool is_directory = p->task.found_directory;
    error = look_up(p, other, other_name, &target);
    if (error != 0 && error != ENOENT) {
        return error;
    }
    if (error == 0 && p->task.found_directory != is_directory) {
        return is_directory ? ENOTDIR : EISDIR;
    }
    error = error == 0 ? lock(p, target) : 0;
    error = error == 0 && !is_directory ? lock(p, node) : error;
    const struct fuse_rename2_in in = {.newdir = other};
    const struct bytes first = text_of(name), second = text_of(other_name);
    memcpy(names, first.data, first.size);
    memcpy(names + first.size, second.data, second.size);
    error = error != 0 ? error
                       : ask(p, FUSE_RENAME2, directory, BYTES_OF(in),
                             (struct bytes){(const uint8_t *)names,
                                            first.size + second.size});
    if (error == 0) {
        task_renamed(&p->task, &(struct renaming){.parent = directory,
                                                  .name = name,
                                                  .other_parent = other,
                                                  .other_name = other_name});
    }
    return error;
}

int program_rename(struct program *p, const char *from, const char *to)
{
    const struct move m = {from, to};
    return by_path(p, "renames ", from, rename_at, &m);
}

/* Appends the names in one READDIR reply, and returns their number. */
static int take_names(struct bytes body, uint64_t *offset, char *ret,
                      size_t size)
{
    int count = 0;
    for (size_t at = 0; at < body.size;) {
        struct fuse_dirent e;
        memcpy(&e, body.data + at, sizeof e);
        const char *name = (const char *)body.data + at + FUSE_NAME_OFFSET;
        *offset = e.off;
        at += FUSE_DIRENT_ALIGN(FUSE_NAME_OFFSET + e.namelen);
        if (name[0] != '.') {
            const size_t used = strlen(ret);
            must(used + e.namelen + 2 <= size);
            (void)snprintf(ret + used, size - used, "%.*s/", (int)e.namelen,
                           name);
            count++;
        }
    }
    return count;
}

int program_list(struct program *p, int fd, char *ret, size_t size)
{
    int count = 0, error;
    ret[0] = '\0';
    p->files[fd]->offset = 0;
    do {
        enter(p);
        struct description *d = p->files[fd];
        const struct fuse_read_in in = {
            .fh = d->handle, .offset = d->offset, .size = LIST_SIZE};
        error = lock_shared(p, d->node);
        error = error != 0
                    ? error
                    : ask(p, FUSE_READDIR, d->node, BYTES_OF(in), BYTES_NONE);
        if (error == 0) {
            count += take_names(buf_bytes(&p->answer), &d->offset, ret, size);
        }
        (void)leave(p, "lists", error != 0 ? -error : count);
    } while (error == 0 && p->answer.size > 0);
    return error != 0 ? -error : count;
}

/* --- starting and ending programs --- */

static struct program *find(uint32_t pid)
{
    for (size_t i = 0; asked != NULL && i < PROGRAMS_MAX; i++) {
        if (asked->list[i].lives && asked->list[i].pid == pid) {
            return &asked->list[i];
        }
    }
    return NULL;
}

static struct program *new_program(struct programs *all, struct member *m,
                                   struct mount *mount, uint32_t parent)
{
    size_t i = 0;
    while (all->list[i].lives) {
        must(++i < PROGRAMS_MAX);
    }
    struct program *p = &all->list[i];
    struct buf answer = p->answer;
    *p = (struct program){.all = all,
                          .member = m,
                          .mount = mount,
                          .lives = true,
                          .pid = PID_FIRST + ++all->pids,
                          .parent = parent,
                          .born_ns = all->sim->now_ns,
                          .answer = answer};
    p->task.sim = all->sim;
    p->task.asker =
        (struct fuse_asker){.number = ASKER_FIRST + (uint32_t)i, .pid = p->pid};
    return p;
}

struct program *program_begin(struct programs *all, bool linearizable)
{
    struct sim *s = all->sim;
    struct program *p = new_program(all, NULL, NULL, 1);
    for (;;) {
        struct member *m = sim_pick(s, &all->prng);
        struct mount *mount =
            m->up ? m->mounts[prng_below(&all->prng, MOUNTS)] : NULL;
        if (mount != NULL && (!linearizable || mount_is_linearizable(mount))) {
            p->member = m;
            p->mount = mount;
            return p;
        }
        program_sleep(p, 10 * MS);
    }
}

bool program_is_linearizable(const struct program *p)
{
    return p->mount != NULL && mount_is_linearizable(p->mount);
}

const struct member *program_member(const struct program *p)
{
    return p->member;
}

bool program_is_there(const struct program *p)
{
    return p->member != NULL;
}

struct program *program_fork(struct program *parent)
{
    struct program *p =
        new_program(parent->all, parent->member, parent->mount, parent->pid);
    for (int fd = 0; fd < DESCRIPTORS_MAX; fd++) {
        p->files[fd] = parent->files[fd];
        if (p->files[fd] != NULL) {
            p->files[fd]->copies++;
        }
    }
    return p;
}

static void go_on(struct sim *s, struct event *e)
{
    (void)s;
    answer(container_of(e, struct program, next), ENOTCONN);
}

void programs_forget(struct programs *all, const struct member *m)
{
    for (size_t i = 0; all != NULL && i < PROGRAMS_MAX; i++) {
        struct program *p = &all->list[i];
        if (p->member != m) {
            continue;
        }
        task_drop(&p->task);
        p->member = NULL;
        p->mount = NULL;
        if (p->caller != NULL) {
            sim_at(all->sim, &p->next, all->sim->now_ns + MS, go_on);
        }
    }
}

void programs_check_end(struct programs *all)
{
    struct sim *s = all->sim;
    for (size_t i = 0; i < PROGRAMS_MAX; i++) {
        const struct program *p = &all->list[i];
        if (p->lives && p->caller != NULL &&
            s->now_ns - p->called_ns > 12000 * MS) {
            sim_fail(s, "program %u on member %u waits for %lld ms",
                     p->pid - PID_FIRST,
                     p->member != NULL ? member_number(p->member) : 0,
                     (long long)((s->now_ns - p->called_ns) / MS));
        }
    }
}

struct programs *programs_new(struct sim *s)
{
    struct programs *all = xcalloc(1, sizeof *all);
    all->sim = s;
    prng_init(&all->prng, hash_u64(s->options.seed ^ 0x70726f67));
    asked = all;
    return all;
}

void programs_free(struct programs *all)
{
    if (all == NULL) {
        return;
    }
    for (size_t i = 0; i < PROGRAMS_MAX; i++) {
        struct program *p = &all->list[i];
        for (int fd = 0; fd < DESCRIPTORS_MAX; fd++) {
            if (p->files[fd] != NULL && --p->files[fd]->copies == 0) {
                free(p->files[fd]);
            }
        }
        if (p->all != NULL) {
            heap_remove(&all->sim->events, &p->next.at);
            task_drop(&p->task);
        }
        buf_fini(&p->answer);
    }
    asked = NULL;
    free(all);
}

/* --- the mounts' queries about processes --- */

static uint32_t parent_of(uint32_t group)
{
    const struct program *p = find(group);
    return p != NULL ? p->parent : 0;
}

static size_t children_of(uint32_t group, int64_t age_ns, uint32_t *ret,
                          size_t max, size_t *budget)
{
    size_t count = 0;
    (void)budget;
    for (size_t i = 0; asked != NULL && i < PROGRAMS_MAX && count < max; i++) {
        const struct program *p = &asked->list[i];
        /* The mount's clock may drift from this one. */
        if (p->lives && p->parent == group &&
            asked->sim->now_ns - p->born_ns <=
                age_ns + age_ns / 100 + 20 * MS) {
            ret[count++] = p->pid;
        }
    }
    return count;
}

static size_t descriptors_of(uint32_t group, const struct fs_file *file,
                             struct fs_descriptor *ret, size_t max)
{
    const struct program *p = find(group);
    size_t count = 0;
    for (int fd = 0; p != NULL && fd < DESCRIPTORS_MAX && count < max; fd++) {
        const struct description *d = p->files[fd];
        if (d != NULL && d->node == file->number) {
            ret[count++] = (struct fs_descriptor){.flags = d->flags,
                                                  .offset = (int64_t)d->offset};
        }
    }
    return count;
}

static bool was_killed(uint32_t thread)
{
    const struct program *p = find(thread);
    return p != NULL && p->killed;
}

void programs_answer(struct fs_system *system)
{
    system->parent = parent_of;
    system->children = children_of;
    system->descriptors = descriptors_of;
    system->was_killed = was_killed;
}
