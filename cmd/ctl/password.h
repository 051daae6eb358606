/* Passwords, from the terminal without an echo, or a line of standard input. */
#ifndef CMD_CTL_PASSWORD_H
#define CMD_CTL_PASSWORD_H

#include <stdio.h>

/* The next line of the file, without its end; NULL: there is none. */
char *password_read_from(FILE *f);
/* malloc()ed. */
char *password_ask(const char *prompt);
/* A new one: asked twice on a terminal. */
char *password_ask_new(const char *name);
/* Without a prompt. */
char *password_read(void);

/* Unless there is a password: takes it out of "NAME:PASSWORD", which is cut to
 * the name, or asks for it. */
void password_complete(char *user, char **password);

#endif
