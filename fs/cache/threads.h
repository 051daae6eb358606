/* The keeper and the pinners: threads that make system calls on the mount. A
 * pinner opens a name to lease it, and the keeper revokes leases. They share a
 * descriptor table that is separate from the process's. */
#ifndef FS_CACHE_THREADS_H
#define FS_CACHE_THREADS_H

#include <pthread.h>
#include <stdint.h>
#include <sys/types.h>

#include "fs/proc/worker_process.h"

/* The index of the keeper, the thread that revokes leases. All other threads
 * grant leases by opening names. There are several of those, to keep up with
 * programs that stat in parallel, as git does. */
#define FS_CACHE_KEEPER  0
#define FS_CACHE_THREADS 9

enum fs_cache_action {
    FS_CACHE_ROOT,   /* opens the root of the private mount */
    FS_CACHE_PIN,    /* opens `name`, replacing `fd` if that is open */
    FS_CACHE_REVOKE, /* makes the kernel look the name up, then closes `fd` */
    FS_CACHE_CLOSE
};

/* A job belongs to its thread from fs_cache_thread_run() until the thread
 * reports that it has finished. */
struct fs_cache_job {
    enum fs_cache_action action;
    int directory;
    const char *name;
    int fd; /* -1 if none; FS_CACHE_ROOT and FS_CACHE_PIN set it */
};

struct fs_cache_thread {
    struct fs_cache_threads *all;
    pthread_t thread;
    uint32_t id; /* the thread ID that its FUSE requests carry */
    int wakeups[2];
    struct fs_cache_job job;
};

struct fs_cache_threads {
    /* The path of the private mount, from fs_helpers_private_root(). */
    const char *root;
    dev_t device;
    int reports[2]; /* a thread writes its index when it has finished a job */
    /* `started`: the keeper thread was created. `running`: all threads are
     * running. */
    bool started, running;
    struct fs_cache_thread of[FS_CACHE_THREADS];
};

/* Returns false if the threads cannot be started. The caller must call
 * fs_cache_threads_stop() in either case. */
bool fs_cache_threads_start(struct fs_cache_threads *all,
                            struct fs_worker_process *process, const char *root,
                            dev_t device);
void fs_cache_threads_stop(struct fs_cache_threads *all);
void fs_cache_thread_run(struct fs_cache_thread *t, struct fs_cache_job job);

#endif
