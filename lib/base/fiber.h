/* Code that waits in its middle: a stack of its own, on the one thread.  It
 * runs until it waits; whoever has what it waits for lets it go on. */
#ifndef LIB_BASE_FIBER_H
#define LIB_BASE_FIBER_H

struct fiber;

/* Begins with the first fiber_go(); `run` never returns.  For code that goes no
 * deeper than some 100 KiB: what is beyond the stack ends the process. */
struct fiber *fiber_new(void (*run)(void *arg), void *arg);
/* Wherever it is: nothing there is carried out any more. */
void fiber_free(struct fiber *f);

/* The one that runs. */
struct fiber *fiber_now(void);
void fiber_wait(void);
/* Comes back when it waits again.  Of one that runs already nothing is done. */
void fiber_go(struct fiber *f);

#endif
