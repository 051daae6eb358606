/* Captures what child processes write to their inherited standard error, and
 * prints it to the stream `stderr`, which may wrap each line in JSON. All
 * functions are thread-safe. */
#ifndef LIB_BASE_STDERR_H
#define LIB_BASE_STDERR_H

/* Until this is called, stderr_capture_begin() and stderr_capture_end() do
 * nothing. */
void stderr_enable_capture(void);

/* Call these before and after running a child process and waiting for it.
 * Captures do not nest. If a capture cannot be started, the child writes to
 * standard error directly. */
void stderr_capture_begin(void);
void stderr_capture_end(void);

/* Returns a descriptor of the real standard error, even during a capture. */
int stderr_fd(void);

/* Like dup2(fd, STDERR_FILENO), even during a capture. */
int stderr_replace(int fd);

/* Returns `prefix`, such as "<4>", if the descriptor leads to systemd's
 * journal, which takes it as the line's priority. Otherwise returns "". */
const char *stderr_priority(int fd, const char *prefix);
/* The same for a line on `stderr` that begins with "Error: " or "Warning: ". */
const char *stderr_priority_of(const char *line);
#define STDERR_ERROR stderr_priority_of("Error: ")

#endif
