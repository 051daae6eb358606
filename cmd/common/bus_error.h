/* The store's file is mapped, so a page that the disk cannot read, or that was
 * truncated away, is SIGBUS on whichever thread touches it.  That ends the
 * process with status 1 and a line in the log that names the file. */
#ifndef CMD_COMMON_BUS_ERROR_H
#define CMD_COMMON_BUS_ERROR_H

/* Before there are other threads.  before_exit runs in the signal's handler. */
void bus_error_catch(void (*before_exit)(void));

#endif
