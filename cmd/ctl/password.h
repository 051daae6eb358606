/* Reads passwords from the terminal, without echo, or from standard input. */
#ifndef CMD_CTL_PASSWORD_H
#define CMD_CTL_PASSWORD_H

#include <stdio.h>

/* Returns the file's next line without its newline, or NULL at end of file. */
char *password_read_from(FILE *f);
/* Prompts for a password. The caller frees the result. */
char *password_ask(const char *prompt);
/* Prompts twice for a new password. */
char *password_ask_new(const char *name);
/* Reads a password from standard input, without a prompt. */
char *password_read(void);

/* If *password is NULL, takes it from a `user` of the form "NAME:PASSWORD",
 * which is truncated to NAME, or else prompts for it. */
void password_complete(char *user, char **password);

#endif
