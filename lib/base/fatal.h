/* Ends the process from a library's callback that can neither return nor report
 * an error. */
#ifndef LIB_BASE_FATAL_H
#define LIB_BASE_FATAL_H

/* Prints to standard error after the queued log lines, and exits with status 1.
 */
__attribute__((noreturn, format(printf, 1, 2))) void
fatal_exit(const char *format, ...);

#endif
