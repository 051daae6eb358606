/* A helper that is a thread: it performs orders with system calls. */
#ifndef FS_NOTIFY_HELPER_H
#define FS_NOTIFY_HELPER_H

#include <pthread.h>

#include "fs/notify/replay.h"

struct fs_worker {
    struct fs_helper *helper; /* NULL: it looks who holds directories */
    pthread_t thread;
    int orders[2]; /* pipe: the loop writes an order's address, this reads it */
    int results;   /* pipe: this writes its own address, at first and when an
                      order is done; the loop reads it */
    bool started;
    bool isolated; /* it holds no other descriptors */
};

/* The thread's function; the argument is its worker. */
void *fs_worker_main(void *worker);

#endif
