/* Paces writes to LMDB, so that they barely delay other threads.
 *
 * A flush fills, writes and syncs tens of megabytes. Done at once, that
 * occupies a core for whole scheduler ticks, and delays syncs of the WAL by up
 * to 0.1 s. The work is therefore split into chunks, and after each the thread
 * sleeps for twice as long as it worked. If the flush is urgent, the chunks are
 * larger and the thread does not sleep.
 *
 * Pacing affects only the calling thread, and only its timing. */
#ifndef STORE_BACKEND_WRITE_PACING_H
#define STORE_BACKEND_WRITE_PACING_H

#include <stdatomic.h>

/* Paces the calling thread until pace_end(). The thread sleeps only while
 * *may_rest is true, which other threads may change. With NULL it never
 * sleeps. */
void pace_begin(const atomic_bool *may_rest);
void pace_end(void);
/* Call this between two units of work. It sleeps if the thread has worked long
 * enough since its last sleep. */
void pace_rest(void);

#endif
