/* A helper that is a thread: it performs orders with system calls. */
#ifndef FS_NOTIFY_HELPER_H
#define FS_NOTIFY_HELPER_H

#include <pthread.h>

#include "fs/notify/private_mount.h"
#include "fs/notify/replay.h"

/* Where the workers find the filesystem. */
struct fs_worker_root {
    const char *mount_point;
    dev_t device;
    bool read_only;   /* in the kernel: replays need the private mount */
    bool has_private; /* else they go through the mount point */
    char private_path[FS_PRIVATE_PATH_SIZE];
};

struct fs_worker {
    struct fs_helper *helper; /* NULL: it looks who holds directories */
    struct fs_worker_root *root;
    pthread_t thread;
    uint32_t page_thread; /* the thread ID of a page worker; else 0 */
    int orders[2]; /* pipe: the loop writes an order's address, this reads it */
    int results;   /* pipe: this writes its own address, at first and when an
                      order is done; the loop reads it */
    bool started;
    bool isolated; /* it holds no other descriptors */
};

/* The thread's function; the argument is its worker. */
void *fs_worker_main(void *worker);
/* The same for the thread that holds the private mount. It takes no orders, and
 * has filled in `root` when it first reports. */
void *fs_mount_holder_main(void *worker);
/* The same for a page worker (fs/file/size/page_workers.c). */
void *fs_page_worker_main(void *worker);

#endif
