/* A child process for a mount's worker threads. It shares this one's memory.
 *
 * A worker makes system calls on the mount, and may wait there for a directory
 * lock, which no signal interrupts. If the server is killed and its mount
 * survives, the program that holds the lock waits for a new server. But the
 * service manager starts a new server only when all threads of the old one have
 * exited. To avoid this deadlock, the workers are not threads of the server
 * (fs-H8). They are killed when this process ends.
 *
 * All functions accept NULL, which stands for this process. */
#ifndef FS_PROC_WORKER_PROCESS_H
#define FS_PROC_WORKER_PROCESS_H

#include <pthread.h>

struct fs_worker_process;

/* Starts the child process. Returns NULL if that fails. */
struct fs_worker_process *fs_worker_process_new(void);
/* Like pthread_create(), but starts the thread in the child process. The thread
 * shares the parent's descriptors, and must unshare them. pthread_join() works
 * on it as usual. */
int fs_worker_process_thread(struct fs_worker_process *p, pthread_t *ret,
                             void *(*run)(void *arg), void *arg);
/* Call this after starting the last thread. The child then stops sharing the
 * parent's descriptors, so that they are closed when the parent exits. */
void fs_worker_process_seal(struct fs_worker_process *p);
/* Ends the child process. All of its threads must have been joined. */
void fs_worker_process_free(struct fs_worker_process *p);

#endif
