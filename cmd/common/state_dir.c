#include "cmd/common/state_dir.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/file.h"
#include "lib/base/offload.h"

#define FINISH_NS (20 * SECOND_NS)

static struct {
    char path[PATH_MAX];
    pthread_mutex_t mutex; /* guards the rest */
    pthread_cond_t idle;
    struct list jobs;
    bool is_working;
} state = {.mutex = PTHREAD_MUTEX_INITIALIZER,
           .idle = PTHREAD_COND_INITIALIZER,
           .jobs = {&state.jobs, &state.jobs}};

void state_dir_use(const char *path)
{
    (void)snprintf(state.path, sizeof state.path, "%s", path);
}

const char *state_dir_path(void)
{
    return state.path;
}

static int open_directory(bool creates)
{
    char inside[PATH_MAX];
    struct fault unused; /* the open reports it too */
    if (creates && state.path[0] != '\0') {
        (void)!file_make_parents(path_join(state.path, STATE_UNSAVED, inside),
                                 0700, &unused);
    }
    return open(state.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

/* Returns NULL, and ends the work, if there is no job. */
static struct state_job *next_job(void)
{
    must(pthread_mutex_lock(&state.mutex) == 0);
    struct list *link = list_pop(&state.jobs);
    state.is_working = link != NULL;
    (void)pthread_cond_broadcast(&state.idle);
    must(pthread_mutex_unlock(&state.mutex) == 0);
    return link != NULL ? container_of(link, struct state_job, link) : NULL;
}

static void work(struct offload *worker)
{
    (void)worker;
    for (struct state_job *job; (job = next_job()) != NULL;) {
        const int directory = open_directory(job->creates);
        job->run(job, directory);
        if (directory >= 0) {
            (void)close(directory);
        }
    }
}

static void free_worker(struct offload *worker)
{
    free(worker);
}

void state_dir_run(struct state_job *job)
{
    must(pthread_mutex_lock(&state.mutex) == 0);
    const bool was_working = state.is_working;
    state.is_working = true;
    list_push(&state.jobs, &job->link);
    must(pthread_mutex_unlock(&state.mutex) == 0);
    if (!was_working) {
        struct offload *worker = xcalloc(1, sizeof *worker);
        offload_start(worker, work);
        offload_release(worker, free_worker);
    }
}

void state_dir_finish(void)
{
    const struct timespec until = clock_after(CLOCK_MONOTONIC, FINISH_NS);
    must(pthread_mutex_lock(&state.mutex) == 0);
    while (state.is_working &&
           pthread_cond_clockwait(&state.idle, &state.mutex, CLOCK_MONOTONIC,
                                  &until) != ETIMEDOUT) {
    }
    must(pthread_mutex_unlock(&state.mutex) == 0);
}
