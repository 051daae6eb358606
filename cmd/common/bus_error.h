/* The store's file is memory-mapped, so a page that is unreadable or was
 * truncated away raises SIGBUS in the thread that touches it. The handler
 * passes that, and any crash, to store/backend/page_guard.h. If no guard
 * recovers from SIGBUS, it logs the file's name and exits with status 1. */
#ifndef CMD_COMMON_BUS_ERROR_H
#define CMD_COMMON_BUS_ERROR_H

/* Call this before starting any thread. `guard` is page_guard_fault(). Both
 * functions run in the signal handler. */
void bus_error_catch(bool (*guard)(const char *path),
                     void (*before_exit)(void));

#endif
