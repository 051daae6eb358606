/* Runs the web page's requests for changes, undo and restore.
 *
 * The code in cmd/history blocks, and ends its process after a failure. So each
 * request runs in a child process, `keelfs page-task`, which is a client of the
 * API like any other. Its command line is always the same: the request and the
 * credentials arrive on standard input. Both a member and `keelfs ui` use this.
 *
 * Threads: use it only on the event loop's thread. */
#ifndef API_HTTP_PAGE_TASKS_H
#define API_HTTP_PAGE_TASKS_H

#include "lib/base/buf.h"
#include "lib/net/loop.h"

/* --- what the child process sees ---
 *
 * Standard input has a HistoryRequest (lib/proto/overview.proto), and then the
 * connection flags, each written by write_sized(). */

/* A file whose first bytes the child keeps equal to its progress. */
#define PAGE_TASK_PROGRESS_FD 3
/* If it is open, a socket that is connected to the member. */
#define PAGE_TASK_SOCKET_FD 4
/* The most bytes of the result, and likewise of the messages. */
#define PAGE_TASK_OUTPUT_MAX ((size_t)8 << 20)

struct page_task_progress {
    uint64_t done, all;
};

/* --- running tasks --- */

struct page_tasks;
struct page_task;

struct page_task_options {
    struct bytes request;
    struct bytes flags; /* see page_task_add_flag() */
    uint64_t caller;    /* each caller gets only a part of the processes */
    /* Receives the other end of PAGE_TASK_SOCKET_FD when the child starts. If
     * this is NULL, the child connects as its flags say. */
    void (*serve)(void *arg, int fd);
    /* Receives each HistoryResponse. The task is gone after the last one. */
    void (*respond)(void *arg, struct bytes response, bool is_last);
    void *arg;
};

void page_task_add_flag(struct buf *flags, const char *name,
                        struct bytes value);

struct page_tasks *page_tasks_new(struct loop *loop);
/* Kills the children that still run. NULL is fine. */
void page_tasks_free(struct page_tasks *all);

/* Returns NULL if too many tasks are waiting. It never calls respond() itself.
 */
struct page_task *page_task_start(struct page_tasks *all,
                                  const struct page_task_options *options);
/* Ends the callbacks. A task that has begun to write runs to its end, so that a
 * lost connection does not leave half an undo. NULL is fine. */
void page_task_abandon(struct page_task *t);

#endif
