/* A child process for everything that touches the backup disk. A thread that
 * waits for a stalled disk cannot be interrupted and keeps its process from
 * exiting, but a child process can be abandoned. Call these functions from one
 * thread, which must not be the event loop. */
#ifndef NODE_ADMIN_BACKUP_PROCESS_H
#define NODE_ADMIN_BACKUP_PROCESS_H

#include <stdatomic.h>
#include <sys/types.h>

#include "lib/base/bytes.h"
#include "lib/base/fault.h"

/* The descriptor from which the child reads the data that the parent sends. */
#define BACKUP_PROCESS_INPUT 0
#define BACKUP_STALL_S       60

struct backup_process {
    /* Runs in the forked child, which has a copy of the parent's memory but
     * none of its open files. */
    void (*run)(void *arg);
    void *arg;
    void *result; /* copied from the child after run() returns */
    size_t result_size;
    const atomic_bool *stop; /* when set, waits end with ST_STOPPED */

    /* The fields below are private to backup_process.c. */
    pid_t pid;
    int socket;
};

/* Starts the child. Returns ST_TOO_MANY if several earlier children are still
 * waiting for the disk. */
enum status backup_process_start(struct backup_process *p,
                                 struct fault *reterr) MUST_USE;
/* Sends data to the child. Returns ST_TIMEOUT if the child accepts nothing for
 * BACKUP_STALL_S seconds, and ST_CANCELED if the child has ended; its result
 * then has the reason. */
enum status backup_process_send(struct backup_process *p, struct bytes data,
                                struct fault *reterr) MUST_USE;
/* Closes the child's input and waits for the result, for at most limit_s
 * seconds. */
enum status backup_process_finish(struct backup_process *p, int limit_s,
                                  struct fault *reterr) MUST_USE;
/* Call this after every successful start. It waits only briefly for the
 * child. */
void backup_process_end(struct backup_process *p);

/* Called in the child. Returns true if the parent has stopped waiting for the
 * result. */
bool backup_process_is_abandoned(void);

#endif
