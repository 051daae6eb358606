/* Fibers: coroutines that have their own stack and run on the caller's thread.
 * A fiber runs until it calls fiber_wait(), and fiber_go() resumes it. */
#ifndef LIB_BASE_FIBER_H
#define LIB_BASE_FIBER_H

struct fiber;

/* The first fiber_go() calls `run`, which must never return.  The fiber may use
 * about 100 KiB of stack; an overflow ends the process. */
struct fiber *fiber_new(void (*run)(void *arg), void *arg);
/* Frees a suspended fiber without unwinding its stack. */
void fiber_free(struct fiber *f);

/* Returns the running fiber. */
struct fiber *fiber_now(void);
void fiber_wait(void);
/* Resumes the fiber, and returns when it next waits.  Does nothing if the fiber
 * is already running. */
void fiber_go(struct fiber *f);

#endif
