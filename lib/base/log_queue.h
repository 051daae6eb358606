/* A queue of lines for one log output, and the thread that writes them. Private
 * to log.c. Nothing here allocates after log_queue_start(), so that the handler
 * of a fatal signal can log. */
#ifndef LIB_BASE_LOG_QUEUE_H
#define LIB_BASE_LOG_QUEUE_H

#include "lib/base/log.h"

struct log_queue;

/* Starts a queue, which lasts as long as the process. Its thread calls
 * report_dropped() at the point in the output where lines were dropped. Returns
 * NULL if the thread cannot be started. */
struct log_queue *
log_queue_start(const struct log_output *output,
                void (*report_dropped)(const struct log_output *, uint64_t));

/* Returns false if the line was dropped. */
bool log_queue_add(struct log_queue *q, enum log_level level, const char *line,
                   size_t size);
void log_queue_flush_stdout(struct log_queue *q);
bool log_queue_drain(struct log_queue *q);

/* Blocks until the output has accepted the line or has failed. */
void log_output_write(const struct log_output *output, const char *line,
                      size_t size);

#endif
