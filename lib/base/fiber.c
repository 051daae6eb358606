#include "lib/base/fiber.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <ucontext.h>

#include "lib/base/must.h"

#define STACK_SIZE ((size_t)256 << 10)
#define GUARD_SIZE ((size_t)64 << 10) /* at least one page on any CPU */

struct fiber {
    ucontext_t own, back;
    /* The fiber that resumed this one, or NULL if no fiber was running. */
    struct fiber *from;
    bool is_running;
    void (*run)(void *arg);
    void *arg;
    /* The stack's memory. It begins with the guard pages, because stacks grow
     * down. */
    char *stack;
};

static thread_local struct fiber *current;

static void begin(void)
{
    current->run(current->arg);
    must(false);
}

struct fiber *fiber_new(void (*run)(void *arg), void *arg)
{
    struct fiber *f = xcalloc(1, sizeof *f);
    void *stack;
    f->run = run;
    f->arg = arg;
    must(posix_memalign(&stack, GUARD_SIZE, GUARD_SIZE + STACK_SIZE) == 0);
    must(mprotect(stack, GUARD_SIZE, PROT_NONE) == 0);
    f->stack = stack;
    must(getcontext(&f->own) == 0);
    f->own.uc_stack.ss_sp = f->stack + GUARD_SIZE;
    f->own.uc_stack.ss_size = STACK_SIZE;
    makecontext(&f->own, begin, 0);
    return f;
}

void fiber_free(struct fiber *f)
{
    if (f == NULL) {
        return;
    }
    must(!f->is_running);
    must(mprotect(f->stack, GUARD_SIZE, PROT_READ | PROT_WRITE) == 0);
    free(f->stack);
    free(f);
}

struct fiber *fiber_now(void)
{
    must(current != NULL);
    return current;
}

void fiber_wait(void)
{
    struct fiber *f = fiber_now();
    f->is_running = false;
    current = f->from;
    must(swapcontext(&f->own, &f->back) == 0);
}

void fiber_go(struct fiber *f)
{
    if (f->is_running) {
        return;
    }
    f->is_running = true;
    f->from = current;
    current = f;
    must(swapcontext(&f->back, &f->own) == 0);
}
