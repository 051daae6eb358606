#include "cmd/common/pager_program.h"

#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

#include "lib/base/text.h"

#define SYSTEM_PATH "/usr/bin:/bin"
/* Shows colors, leaves the text on the screen, and quits on Ctrl-C. */
#define LESS_OPTIONS "-RXK"

static bool differs_from_login(void)
{
    char line[16];
    uint64_t uid = 0;
    FILE *file = fopen("/proc/self/loginuid", "re");
    if (file == NULL) {
        return false;
    }
    /* UINT32_MAX means that there was no login. */
    const bool has_login =
        fgets(line, sizeof line, file) != NULL &&
        text_number(bytes_of(line), 10, UINT32_MAX - 1, &uid);
    (void)fclose(file);
    return has_login && uid != geteuid();
}

static bool is_elevated(void)
{
    return getenv("SUDO_UID") != NULL || getenv("DOAS_USER") != NULL ||
           getenv("PKEXEC_UID") != NULL || getauxval(AT_SECURE) != 0 ||
           differs_from_login();
}

/* Looks for the command's first word in the directories of `path`. */
static bool find_program(const char *command, const char *path,
                         char ret[PATH_MAX])
{
    const int size = (int)strcspn(command, " \t");
    if (memchr(command, '/', (size_t)size) != NULL) {
        (void)snprintf(ret, PATH_MAX, "%.*s", size, command);
        return access(ret, X_OK) == 0;
    }
    while (*path != '\0') {
        const int length = (int)strcspn(path, ":");
        (void)snprintf(ret, PATH_MAX, "%.*s/%.*s", length, path, size, command);
        if (access(ret, X_OK) == 0) {
            return true;
        }
        path += length + (path[length] == ':');
    }
    return false;
}

static bool can_run(const char *command)
{
    char program[PATH_MAX];
    const char *path = getenv("PATH");
    const bool begins_with_shell_syntax =
        strcspn(command, "=\"'\\$~({|;<>") < strcspn(command, " \t");
    return begins_with_shell_syntax ||
           find_program(command, path != NULL ? path : SYSTEM_PATH, program);
}

/* The user's own options need -R too, or colors appear as escape codes. */
static bool set_options(const void *arg)
{
    const char *own = getenv("LESS");
    scoped_buf options = {0};
    (void)arg;
    buf_printf(&options, "-R %s%c", own != NULL ? own : LESS_OPTIONS, '\0');
    return setenv("LESS", (const char *)options.data, 1) == 0;
}

/* Variables such as LESSSECURE_ALLOW would weaken the secure mode. */
static bool set_secure_options(const void *arg)
{
    char **kept = environ;
    (void)arg;
    for (char **at = environ; *at != NULL; at++) {
        if (strncmp(*at, "LESS", strlen("LESS")) != 0) {
            *kept++ = *at;
        }
    }
    *kept = NULL;
    return setenv("LESSSECURE", "1", 1) == 0 &&
           setenv("LESSHISTFILE", "-", 1) == 0 &&
           setenv("LESS", LESS_OPTIONS, 1) == 0;
}

bool pager_program_choose(struct child *ret)
{
    static char program[PATH_MAX];
    static const char *const direct[] = {program, NULL};
    static const char *shell[] = {"/bin/sh", "-c", NULL, NULL};
    static struct buf script;
    const char *command = getenv("PAGER");
    if (command == NULL) {
        command = can_run("less") ? "less" : "more";
    }
    command += strspn(command, " \t");
    if (command[0] == '\0' || strcmp(command, "cat") == 0) {
        return false;
    }
    if (is_elevated()) {
        *ret = (struct child){.words = direct, .prepare = set_secure_options};
        return find_program("less", SYSTEM_PATH, program);
    }
    /* A pager may outlive Ctrl-C, so its shell must too. */
    buf_printf(&script, "trap : INT QUIT; %s%c", command, '\0');
    shell[2] = (const char *)script.data;
    *ret = (struct child){.words = shell, .prepare = set_options};
    return can_run(command);
}
