#include "api/http/page_tasks.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/codec.h"
#include "lib/base/file.h"
#include "lib/base/text.h"
#include "lib/base/time_units.h"
#include "lib/proto/overview.pb-c.h"
#include "lib/proto/wire.h"

/* One caller may have half of each. */
#define RUNNING_MAX 4
#define TASKS_MAX   32

#define READ_LIMIT_S  120
#define WRITE_LIMIT_S 600
#define TICK_NS       (200 * MS_NS)
/* A proxy closes a connection that stays silent, usually after a minute. */
#define SILENCE_MAX_NS (10 * SECOND_NS)

#define FDS_COUNT (PAGE_TASK_SOCKET_FD + 1)

enum task_state { TASK_WAITING, TASK_RUNNING, TASK_KILLED };

struct page_task {
    struct list link;
    struct page_tasks *all;
    struct page_task_options options; /* respond is NULL once abandoned */
    struct buf input;                 /* options.request points into it */
    bool writes;
    enum task_state state;
    int64_t deadline_ns, responded_ns;
    uint64_t reported_done;

    int fds[FDS_COUNT]; /* what the child gets under these numbers, or -1 */
    /* The thread starts the child and waits for it, since both can block. */
    pthread_t thread;
    _Atomic pid_t pid; /* 0 until there is a child */
    int error;         /* why the child could not start */
    struct loop_post ended;
};

struct page_tasks {
    struct loop *loop;
    struct loop_timer *timer;
    struct list tasks; /* oldest first */
};

void page_task_add_flag(struct buf *flags, const char *name, struct bytes value)
{
    scoped_buf word = {0};
    buf_printf(&word, "--%s=", name);
    buf_append(&word, value);
    write_sized(flags, buf_bytes(&word));
}

/* --- on the task's thread --- */

static int spawn(const struct page_task *t, pid_t *ret)
{
    static char name[] = "keelfs", command[] = "page-task";
    char *const words[] = {name, command, NULL};
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t none;
    int count = 0;
    (void)sigemptyset(&none);
    must(posix_spawn_file_actions_init(&actions) == 0);
    must(posix_spawnattr_init(&attributes) == 0);
    must(posix_spawnattr_setsigmask(&attributes, &none) == 0);
    must(posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK) == 0);
    for (; count < FDS_COUNT && t->fds[count] >= 0; count++) {
        must(posix_spawn_file_actions_adddup2(&actions, t->fds[count], count) ==
             0);
    }
    must(posix_spawn_file_actions_addclosefrom_np(&actions, count) == 0);
    /* After an upgrade of the package, this is still the running version. */
    const int error = posix_spawn(ret, "/proc/self/exe", &actions, &attributes,
                                  words, environ);
    (void)posix_spawnattr_destroy(&attributes);
    (void)posix_spawn_file_actions_destroy(&actions);
    return error;
}

/* It leaves the child for the loop to reap, so that `pid` stays valid there. */
static void *run_child(void *arg)
{
    struct page_task *t = arg;
    siginfo_t info;
    pid_t pid = 0;
    t->error = file_write_all(t->fds[STDIN_FILENO], buf_bytes(&t->input));
    (void)lseek(t->fds[STDIN_FILENO], 0, SEEK_SET);
    t->error = t->error != 0 ? t->error : spawn(t, &pid);
    if (t->error == 0) {
        t->pid = pid;
        while (waitid(P_PID, (id_t)pid, &info, WEXITED | WNOWAIT) != 0 &&
               errno == EINTR) {
        }
    }
    loop_post(t->all->loop, &t->ended);
    return NULL;
}

/* --- ending a task --- */

static void task_free(struct page_task *t)
{
    for (size_t i = 0; i < FDS_COUNT; i++) {
        if (t->fds[i] >= 0) {
            (void)close(t->fds[i]);
        }
    }
    loop_timer_at(t->all->timer, 0); /* another task may start */
    list_remove(&t->link);
    buf_fini(&t->input);
    free(t);
}

static void finish(struct page_task *t, struct bytes json,
                   struct bytes messages)
{
    const struct page_task_options o = t->options;
    scoped_buf response = {0};
    wire_add_number(&response, 3, true);
    wire_add_bytes(&response, 4, json);
    wire_add_bytes(&response, 5, messages);
    task_free(t);
    if (o.respond != NULL) {
        o.respond(o.arg, buf_bytes(&response), true);
    }
}

static void fail_to_start(struct page_task *t, int error)
{
    scoped_buf text = {0};
    buf_printf(&text, "Error: cannot start a process for this request: %s\n",
               strerror(error));
    finish(t, BYTES_NONE, buf_bytes(&text));
}

static bool read_output(int fd, struct buf *to)
{
    return lseek(fd, 0, SEEK_SET) == 0 &&
           file_read_rest(fd, to, PAGE_TASK_OUTPUT_MAX) == 0;
}

static int limit_s(const struct page_task *t)
{
    return t->writes ? WRITE_LIMIT_S : READ_LIMIT_S;
}

static void explain_signal(const struct page_task *t, int signal,
                           struct buf *to)
{
    if (t->state == TASK_KILLED) {
        buf_printf(to, "Error: the request was stopped after %d minutes",
                   limit_s(t) / 60);
    } else {
        buf_printf(to,
                   "Error: the request's process has ended (%s), perhaps "
                   "because it needed too much memory",
                   strsignal(signal));
    }
    buf_printf(to, ".%s The keelfs commands have no such limit.\n",
               t->writes ? " Some keys may have been written." : "");
}

static void on_ended(struct loop_post *post)
{
    struct page_task *t = container_of(post, struct page_task, ended);
    scoped_buf json = {0}, messages = {0};
    int status = W_EXITCODE(EXIT_FAILURE, 0);
    must(pthread_join(t->thread, NULL) == 0);
    if (t->error != 0) {
        fail_to_start(t, t->error);
        return;
    }
    (void)waitpid(t->pid, &status, 0);
    if (WIFSIGNALED(status)) {
        explain_signal(t, WTERMSIG(status), &messages);
    } else if (!read_output(t->fds[STDERR_FILENO], &messages) || status != 0 ||
               !read_output(t->fds[STDOUT_FILENO], &json)) {
        buf_clear(&json);
    }
    finish(t, buf_bytes(&json), buf_bytes(&messages));
}

/* Does nothing until the thread has started the child. */
static void kill_child(struct page_task *t)
{
    if (t->pid > 0) {
        (void)kill(t->pid, SIGKILL);
        t->state = TASK_KILLED;
    }
}

void page_task_abandon(struct page_task *t)
{
    if (t != NULL && t->state == TASK_WAITING) {
        task_free(t);
    } else if (t != NULL) {
        t->options.respond = NULL;
        t->deadline_ns = t->writes ? t->deadline_ns : 0;
        loop_timer_at(t->all->timer, 0);
    }
}

/* --- starting a task --- */

/* The child's files are in memory, so it never waits for a reader. Returns 0 or
 * an errno. */
static int open_descriptors(struct page_task *t)
{
    int ends[2];
    for (size_t i = 0; i < PAGE_TASK_SOCKET_FD; i++) {
        if ((t->fds[i] = memfd_create("page-task", MFD_CLOEXEC)) < 0) {
            return errno;
        }
    }
    if (t->options.serve == NULL) {
        return 0;
    }
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0,
                   ends) != 0) {
        return errno;
    }
    t->fds[PAGE_TASK_SOCKET_FD] = ends[1];
    t->options.serve(t->options.arg, ends[0]);
    return 0;
}

static void begin(struct page_task *t)
{
    sigset_t all, before;
    int error = open_descriptors(t);
    if (error == 0) {
        (void)sigfillset(&all); /* signals are for the loop's thread */
        (void)pthread_sigmask(SIG_SETMASK, &all, &before);
        error = pthread_create(&t->thread, NULL, run_child, t);
        (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    }
    if (error != 0) {
        fail_to_start(t, error);
        return;
    }
    t->state = TASK_RUNNING;
    t->deadline_ns = loop_now_ns() + limit_s(t) * SECOND_NS;
}

/* A write that the user repeats after a lost response waits for its first run,
 * and then finds what is left to do. */
static bool may_begin(const struct page_task *t)
{
    size_t running = 0, own = 0;
    list_each (link, &t->all->tasks) {
        const struct page_task *other =
            container_of(link, struct page_task, link);
        if (other->state == TASK_WAITING) {
            continue;
        }
        if (t->writes &&
            bytes_equal(other->options.request, t->options.request)) {
            return false;
        }
        running++;
        own += other->options.caller == t->options.caller;
    }
    return running < RUNNING_MAX && own < RUNNING_MAX / 2;
}

static void report_progress(struct page_task *t, int64_t now_ns)
{
    struct page_task_progress p = {0};
    scoped_buf response = {0};
    if (t->state != TASK_WAITING) {
        (void)!pread(t->fds[PAGE_TASK_PROGRESS_FD], &p, sizeof p, 0);
    }
    const bool is_due = p.done != t->reported_done ||
                        now_ns - t->responded_ns >= SILENCE_MAX_NS;
    if (is_due && t->options.respond != NULL) {
        t->reported_done = p.done;
        t->responded_ns = now_ns;
        wire_add_number(&response, 1, p.done);
        wire_add_number(&response, 2, p.all);
        t->options.respond(t->options.arg, buf_bytes(&response), false);
    }
}

static void tick(void *arg)
{
    struct page_tasks *all = arg;
    const int64_t now_ns = loop_now_ns();
    if (!list_is_empty(&all->tasks)) {
        loop_timer_at(all->timer, now_ns + TICK_NS);
    }
    list_each_safe (link, &all->tasks) {
        struct page_task *t = container_of(link, struct page_task, link);
        if (t->state == TASK_WAITING && may_begin(t)) {
            begin(t);
        } else if (t->state == TASK_RUNNING && now_ns >= t->deadline_ns) {
            kill_child(t);
        } else {
            report_progress(t, now_ns);
        }
    }
}

struct page_task *page_task_start(struct page_tasks *all,
                                  const struct page_task_options *options)
{
    size_t count = 0, own = 0;
    list_each (link, &all->tasks) {
        count++;
        own += container_of(link, struct page_task, link)->options.caller ==
               options->caller;
    }
    if (count == TASKS_MAX || own == TASKS_MAX / 2) {
        return NULL;
    }
    const uint64_t action = wire_number(options->request, 1);
    struct page_task *t = xcalloc(1, sizeof *t);
    t->all = all;
    t->options = *options;
    t->writes = action == KEELFSPB__HISTORY_REQUEST__ACTION__UNDO ||
                action == KEELFSPB__HISTORY_REQUEST__ACTION__RESTORE;
    t->responded_ns = loop_now_ns();
    t->ended.run = on_ended;
    for (size_t i = 0; i < FDS_COUNT; i++) {
        t->fds[i] = -1;
    }
    write_sized(&t->input, options->request);
    buf_append(&t->input, options->flags);
    struct reader copy = reader_of(buf_bytes(&t->input));
    t->options.request = read_sized(&copy);
    list_init(&t->link);
    list_push(&all->tasks, &t->link);
    loop_timer_at(all->timer, 0);
    return t;
}

struct page_tasks *page_tasks_new(struct loop *loop)
{
    struct page_tasks *all = xcalloc(1, sizeof *all);
    all->loop = loop;
    all->timer = loop_timer_new(loop, tick, all);
    list_init(&all->tasks);
    return all;
}

void page_tasks_free(struct page_tasks *all)
{
    if (all == NULL) {
        return;
    }
    list_each_safe (link, &all->tasks) {
        struct page_task *t = container_of(link, struct page_task, link);
        if (t->state != TASK_WAITING) {
            /* The thread may still be starting the child. */
            while (pthread_tryjoin_np(t->thread, NULL) != 0) {
                kill_child(t);
                (void)usleep(1000);
            }
            loop_post_cancel(all->loop, &t->ended);
        }
        if (t->pid > 0) {
            (void)waitpid(t->pid, NULL, 0);
        }
        task_free(t);
    }
    loop_timer_free(all->timer);
    free(all);
}
