/* The child process shares this process's memory, but its first thread has no
 * thread-local storage of its own, which the C library needs. It borrows that
 * of a thread in this process, the sponsor, which does nothing but wait for the
 * child. */

#include "fs/proc/worker_process.h"

#include <errno.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/must.h"

#define CHILD_STACK_BYTES 262144

enum command { COMMAND_THREAD, COMMAND_SEAL, COMMAND_EXIT };

struct fs_worker_process {
    pthread_t sponsor;
    pid_t parent;
    sem_t commanded, done;
    enum command command;
    pthread_t *thread;
    void *(*run)(void *arg);
    void *arg;
    int error;
};

static void await(sem_t *s)
{
    while (sem_wait(s) != 0 && errno == EINTR) {
    }
}

static int child_main(void *arg)
{
    struct fs_worker_process *p = arg;
    (void)prctl(PR_SET_NAME, "keelfs-workers");
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != p->parent) {
        return 1;
    }
    for (;;) {
        (void)sem_post(&p->done);
        await(&p->commanded);
        switch (p->command) {
        case COMMAND_THREAD:
            p->error = pthread_create(p->thread, NULL, p->run, p->arg);
            break;
        /* Failure can be ignored: on a system where close_range() fails, no
         * worker can have started. */
        case COMMAND_SEAL:
            (void)close_range(0, ~0U, CLOSE_RANGE_UNSHARE);
            break;
        case COMMAND_EXIT:
            return 0;
        }
    }
}

static void *sponsor_main(void *arg)
{
    struct fs_worker_process *p = arg;
    alignas(max_align_t) char stack[CHILD_STACK_BYTES];
    sigset_t all;
    int status = 0;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, NULL);
    const pid_t child =
        clone(child_main, stack + sizeof stack, CLONE_VM | CLONE_FILES, p);
    if (child < 0) {
        p->error = errno;
        (void)sem_post(&p->done);
        return NULL;
    }
    /* Use the raw system call, because waitpid() would change the thread-local
     * storage that the child is using. */
    while (syscall(SYS_wait4, child, &status, __WCLONE, NULL) < 0) {
    }
    if (status != 0) { /* a worker crashed, and may hold a lock of malloc */
        (void)kill(p->parent, SIGKILL);
    }
    return NULL;
}

struct fs_worker_process *fs_worker_process_new(void)
{
    struct fs_worker_process *p = xcalloc(1, sizeof *p);
    p->parent = getpid();
    must(sem_init(&p->commanded, 0, 0) == 0 && sem_init(&p->done, 0, 0) == 0);
    if (pthread_create(&p->sponsor, NULL, sponsor_main, p) != 0) {
        free(p);
        return NULL;
    }
    await(&p->done);
    if (p->error != 0) {
        fs_worker_process_free(p);
        return NULL;
    }
    return p;
}

static void command(struct fs_worker_process *p, enum command what)
{
    p->command = what;
    (void)sem_post(&p->commanded);
}

int fs_worker_process_thread(struct fs_worker_process *p, pthread_t *ret,
                             void *(*run)(void *arg), void *arg)
{
    if (p == NULL) {
        return pthread_create(ret, NULL, run, arg);
    }
    p->thread = ret;
    p->run = run;
    p->arg = arg;
    command(p, COMMAND_THREAD);
    await(&p->done);
    return p->error;
}

void fs_worker_process_seal(struct fs_worker_process *p)
{
    if (p != NULL) {
        command(p, COMMAND_SEAL);
        await(&p->done);
    }
}

void fs_worker_process_free(struct fs_worker_process *p)
{
    if (p != NULL) {
        command(p, COMMAND_EXIT);
        (void)pthread_join(p->sponsor, NULL);
        free(p);
    }
}
