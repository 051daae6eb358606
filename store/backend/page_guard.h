/* LMDB trusts its pages, so a damaged one can make it crash, and an unreadable
 * one raises SIGBUS. A guard attributes such a fault to the store's file.
 *
 * A guarded read is abandoned and returns ST_CORRUPT. A write may have harmed
 * the heap, so the process exits, and leaves STORE_FATAL_NAME for its
 * successor. The program's signal handler reports the faults. */
#ifndef STORE_BACKEND_PAGE_GUARD_H
#define STORE_BACKEND_PAGE_GUARD_H

#include "store/backend/damage.h"

struct MDB_txn;

/* Returns the result of run(), or ST_CORRUPT after a fault, which is noted in
 * `damage`. Memory that run() has allocated then leaks. `what` names the thing
 * that is read. Guards may nest. */
enum status page_guard_read(struct damage *damage, const char *what,
                            enum status (*run)(void *arg, struct fault *reterr),
                            void *arg, struct fault *reterr) MUST_USE;

/* These enclose calls of LMDB that write, and no other code. */
void page_guard_begin_write(struct MDB_txn *txn);
void page_guard_end_write(void);

/* Reports a fault on this thread; safe in a signal handler. `path` is the
 * mapped file for SIGBUS, and NULL for a crash. In a guarded read of a store,
 * this does not return. Returns true if the fault was due to a store's file. */
bool page_guard_fault(const char *path);
/* The same for a failed check of LMDB on the file with this descriptor. */
void page_guard_failed_check(int fd);

#endif
