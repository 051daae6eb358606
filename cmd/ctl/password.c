#include "cmd/ctl/password.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "cmd/ctl/session.h"

char *password_read_from(FILE *f)
{
    char *line = NULL;
    size_t capacity = 0;
    const ssize_t size = getline(&line, &capacity, f);
    if (size < 0) {
        free(line);
        return NULL;
    }
    if (strlen(line) != (size_t)size) {
        ctl_fail(CTL_BAD_ARGS, "the password contains a NUL byte, which this "
                               "command cannot send: use another password");
    }
    line[strcspn(line, "\r\n")] = '\0';
    return line;
}

char *password_read(void)
{
    char *line = password_read_from(stdin);
    if (line == NULL) {
        ctl_fail(CTL_BAD_ARGS, "failed to read password: EOF");
    }
    return line;
}

char *password_ask(const char *prompt)
{
    struct termios old;
    const bool terminal = tcgetattr(STDIN_FILENO, &old) == 0;
    (void)fputs(prompt, stdout);
    (void)fflush(stdout);
    if (terminal) {
        struct termios silent = old;
        silent.c_lflag &= ~(tcflag_t)ECHO;
        (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent);
    }
    char *password = password_read();
    if (terminal) {
        (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &old);
    }
    (void)fputc('\n', stdout);
    return password;
}

char *password_ask_new(const char *name)
{
    char prompt[512];
    (void)snprintf(prompt, sizeof prompt, "Password of %s: ", name);
    char *password = password_ask(prompt);
    (void)snprintf(prompt, sizeof prompt,
                   "Type password of %s again for confirmation: ", name);
    char *again = password_ask(prompt);
    if (strcmp(password, again) != 0) {
        ctl_fail(CTL_BAD_ARGS, "given passwords are different");
    }
    free(again);
    return password;
}

void password_complete(char *user, char **password)
{
    char *rest = user;
    if (*password == NULL) {
        (void)strsep(&rest, ":");
        *password = rest != NULL ? strdup(rest) : password_ask("Password: ");
    }
}
