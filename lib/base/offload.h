/* Short work that could block, such as a check of a configuration file, for an
 * event loop that wants the result at once but can continue without it.
 *
 * The work runs on a thread of its own.  The caller waits while that thread
 * computes, as if it did the work itself, but not once the thread has slept for
 * OFFLOAD_SLEEP_MS.  The caller starts no further work of that kind until this
 * one is done, so a stalled disk or name service delays it only once. */
#ifndef LIB_BASE_OFFLOAD_H
#define LIB_BASE_OFFLOAD_H

#include <stdbool.h>

#define OFFLOAD_SLEEP_MS 200

/* Embedded in the caller's job.  The worker thread owns the job until
 * offload_is_busy() returns false.  A zeroed struct is idle. */
struct offload {
    void (*work)(struct offload *o);
    void (*destroy)(struct offload *o);
    _Atomic int state;
    _Atomic int thread_id;
};

/* `o` must not be busy.  Returns whether the work is done.  If no thread can be
 * started, the caller's thread does the work. */
bool offload_run(struct offload *o, void (*work)(struct offload *o));
bool offload_is_busy(const struct offload *o);
/* Calls destroy() now, or on the thread when the work is done. */
void offload_release(struct offload *o, void (*destroy)(struct offload *o));

#endif
