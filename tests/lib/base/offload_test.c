/* The caller waits for work that computes, but not for work that is blocked. */

#include "lib/base/must.h"
#include "lib/base/offload.h"
#include "tests/support/test.h"

#include <semaphore.h>
#include <time.h>
#include <unistd.h>

static sem_t unblocked, destroyed;

static void block(struct offload *o)
{
    (void)o;
    must(sem_wait(&unblocked) == 0);
}

static void compute(struct offload *o)
{
    struct timespec began, now;
    (void)o;
    (void)clock_gettime(CLOCK_MONOTONIC, &began);
    do {
        (void)clock_gettime(CLOCK_MONOTONIC, &now);
    } while ((now.tv_sec - began.tv_sec) * 1000 +
                 (now.tv_nsec - began.tv_nsec) / 1000000 <
             2L * OFFLOAD_SLEEP_MS);
}

static void destroy(struct offload *o)
{
    (void)o;
    must(sem_post(&destroyed) == 0);
}

TEST(offload, the_caller_waits_for_work_that_computes)
{
    static struct offload o;
    EXPECT_INT(sem_init(&destroyed, 0, 0), 0);
    EXPECT(offload_run(&o, compute));
    offload_release(&o, destroy);
    EXPECT_INT(sem_trywait(&destroyed), 0);
}

TEST(offload, blocked_work_ends_later_and_outlives_its_owner)
{
    static struct offload o;
    EXPECT_INT(sem_init(&unblocked, 0, 0), 0);
    EXPECT_INT(sem_init(&destroyed, 0, 0), 0);
    EXPECT(!offload_run(&o, block));
    EXPECT(offload_is_busy(&o));
    EXPECT_INT(sem_post(&unblocked), 0);
    while (offload_is_busy(&o)) {
        (void)usleep(1000);
    }
    EXPECT(!offload_run(&o, block));
    offload_release(&o, destroy);
    EXPECT_INT(sem_trywait(&destroyed), -1);
    EXPECT_INT(sem_post(&unblocked), 0);
    EXPECT_INT(sem_wait(&destroyed), 0);
}
