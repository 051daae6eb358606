/* A queue of lines for one log output, and the thread that writes them. Private
 * to the logs. Nothing here allocates after log_queue_start(), so that the
 * handler of a fatal signal can log. */
#ifndef LIB_BASE_LOG_QUEUE_H
#define LIB_BASE_LOG_QUEUE_H

#include "lib/base/log.h"

struct log_queue;

enum log_queue_kind {
    LOG_QUEUE_LINES, /* writes each line at once, and separately */
    LOG_QUEUE_BULK   /* is larger, and collects lines for a few milliseconds */
};

/* Writes that `count` lines are missing. Returns false if that failed too. */
typedef bool log_gap_writer(const struct log_output *output, uint64_t count);

/* Starts a queue, which lasts as long as the process. Its thread calls
 * report_dropped() at the point in the output where lines were dropped. Returns
 * NULL if the thread cannot be started. */
struct log_queue *log_queue_start(const struct log_output *output,
                                  enum log_queue_kind kind,
                                  log_gap_writer *report_dropped);

void log_queue_add(struct log_queue *q, enum log_level level, const char *line,
                   size_t size);
/* Counts the lines that did not fit into the queue or could not be written. */
uint64_t log_queue_dropped(const struct log_queue *q);
bool log_queue_dropped_within(const struct log_queue *q, int seconds);
void log_queue_flush_stdout(struct log_queue *q);
bool log_queue_drain(struct log_queue *q);

/* Blocks until the output has accepted the line (true) or has failed. */
bool log_output_write(const struct log_output *output, const char *line,
                      size_t size);

#endif
