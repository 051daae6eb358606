/* The server process's settings for memory and open files. */
#ifndef CMD_SERVER_PROCESS_LIMITS_H
#define CMD_SERVER_PROCESS_LIMITS_H

#include "lib/base/fault.h"

/* Memtables and the pages of a flush come and go by the megabyte.  By itself
 * glibc asks the kernel for them page by page, and gives them back at once. */
void limits_keep_some_memory(void);
/* Pages stay once they are there: nobody waits for them to come back from a
 * disk.  Not all of them at once: the store's map is larger than any memory. */
enum status limits_stay_in_memory(struct fault *reterr) MUST_USE;
/* Each connection takes a descriptor, and so does each name that the kernel
 * caches for a mount. */
void limits_raise_open_files(void);

#endif
