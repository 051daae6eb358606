/* Standard error, which child processes inherit.  A capture collects their
 * output and prints it to the stream `stderr`, which may wrap each line in
 * JSON.  Safe from every thread. */
#ifndef LIB_BASE_STDERR_H
#define LIB_BASE_STDERR_H

/* Until this is called, captures do nothing. */
void stderr_enable_capture(void);

/* Surround a call that runs a child process and waits for it.  Captures do not
 * nest.  If one cannot begin, the child writes to standard error directly. */
void stderr_capture_begin(void);
void stderr_capture_end(void);

/* The descriptor that leads to standard error, even during a capture. */
int stderr_fd(void);

/* Like dup2(fd, STDERR_FILENO), even during a capture. */
int stderr_replace(int fd);

#endif
