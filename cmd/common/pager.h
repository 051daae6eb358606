/* Shows a command's output in a pager if it exceeds the screen. */
#ifndef CMD_COMMON_PAGER_H
#define CMD_COMMON_PAGER_H

/* Does nothing unless input and output are terminals and a pager exists.
 * Otherwise, holds back what is written to the stream `stdout` until it fills
 * the screen or the process exits. Once there is output, the messages on
 * `stderr` wait for its end. The descriptors still lead to the terminal.
 *
 * exit() waits for the pager. If the user quits it early, the process ends with
 * status 0, so use this only in commands that change nothing. */
void pager_begin(void);

#endif
