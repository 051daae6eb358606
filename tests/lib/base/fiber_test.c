#include "lib/base/fiber.h"

#include "lib/base/must.h"
#include "tests/support/test.h"

struct task {
    struct fiber *fiber,
        *other; /* `fiber` resumes `other`, unless that is NULL */
    int steps;
};

static void work(void *arg)
{
    struct task *t = arg;
    for (;;) {
        must(fiber_now() == t->fiber);
        t->steps++;
        if (t->other != NULL) {
            fiber_go(t->other);
            must(fiber_now() == t->fiber);
        }
        fiber_wait();
    }
}

TEST(fiber, goes_on_where_it_waited_and_back_to_whoever_let_it)
{
    struct task inner = {.steps = 0}, outer = {.steps = 0};
    inner.fiber = fiber_new(work, &inner);
    outer.fiber = fiber_new(work, &outer);
    outer.other = inner.fiber;
    fiber_go(inner.fiber);
    EXPECT_INT(inner.steps, 1);
    for (int i = 1; i <= 3; i++) {
        fiber_go(outer.fiber);
        EXPECT_INT(outer.steps, i);
        EXPECT_INT(inner.steps, 1 + i);
    }
    fiber_free(outer.fiber); /* both are suspended midway */
    fiber_free(inner.fiber);
}
