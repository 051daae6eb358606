#include <unistd.h>

#include "node/worker.h"
#include "tests/support/test.h"

#define MILLISECOND_NS INT64_C(1000000)

/* A job that stalls until a byte arrives in the pipe. */
struct stalling {
    struct worker_job job;
    struct loop *loop;
    int ends[2];
    ssize_t got;
    int done_count;
};

static void stall(struct worker_job *job)
{
    struct stalling *s = container_of(job, struct stalling, job);
    char byte;
    s->got = read(s->ends[0], &byte, 1);
}

static void on_done(struct worker_job *job)
{
    struct stalling *s = container_of(job, struct stalling, job);
    s->done_count++;
    loop_stop(s->loop);
}

TEST(worker, a_wait_ends_at_its_deadline_or_with_the_job)
{
    struct stalling s = {.job = {.run = stall, .done = on_done}};
    struct worker *w;
    struct fault fault;
    EXPECT_INT(pipe(s.ends), 0);
    EXPECT_INT(loop_new(&(struct loop_options){0}, &s.loop, &fault), ST_OK);
    EXPECT_INT(worker_new(s.loop, "test", &w, &fault), ST_OK);

    worker_run(w, &s.job);
    worker_wait(w, loop_now_ns() + MILLISECOND_NS);
    EXPECT(worker_is_busy(w));

    EXPECT_INT(write(s.ends[1], "x", 1), 1);
    worker_wait(w, INT64_MAX);
    EXPECT_INT(s.got, 1);
    EXPECT_INT(s.done_count, 0);
    loop_run(s.loop);
    EXPECT_INT(s.done_count, 1);

    worker_free(w);
    loop_free(s.loop);
    EXPECT_INT(close(s.ends[0]) + close(s.ends[1]), 0);
}
