/* Runs short work that could block, such as checking a configuration file, for
 * an event loop that normally uses the result at once but can do without it.
 *
 * The work runs on its own thread. The caller waits while that thread uses the
 * CPU, but stops waiting once it has been blocked for OFFLOAD_SLEEP_MS. The
 * caller does not start the same work again until it has finished, so a stalled
 * disk or name service delays the caller only once. */
#ifndef LIB_BASE_OFFLOAD_H
#define LIB_BASE_OFFLOAD_H

#define OFFLOAD_SLEEP_MS 200

/* Embedded in the caller's job.  The worker thread owns the job until
 * offload_is_busy() returns false.  A zeroed struct is idle. */
struct offload {
    void (*work)(struct offload *o);
    void (*destroy)(struct offload *o);
    _Atomic int state;
    _Atomic int thread_id;
};

/* Runs work(o), and returns true if it has finished. `o` must not be busy. If
 * no thread can be started, the caller's thread does the work. */
bool offload_run(struct offload *o, void (*work)(struct offload *o));
/* Like offload_run(), but does not wait for the thread. */
void offload_start(struct offload *o, void (*work)(struct offload *o));
bool offload_is_busy(const struct offload *o);
/* Calls destroy(o) at once if `o` is idle, and otherwise on the worker thread
 * when the work has finished. */
void offload_release(struct offload *o, void (*destroy)(struct offload *o));

#endif
