/* While a child process's standard error is being captured, descriptor 2 refers
 * to a memfd. A permanent pipe would be simpler, but would lose the last output
 * of a process that crashes. */

#include "lib/base/stderr.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#define CAPTURED_MAX 4096

static pthread_mutex_t capturing = PTHREAD_MUTEX_INITIALIZER;
static int captured = -1;

/* Held while standard error is switched between descriptor 2 and `spare`. */
static pthread_mutex_t moving = PTHREAD_MUTEX_INITIALIZER;
static atomic_int current = STDERR_FILENO;
/* A duplicate of the real standard error, which is used during a capture. It is
 * never closed, because another thread may be about to write to it. */
static atomic_int spare = -1;

void stderr_enable_capture(void)
{
    spare = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
}

int stderr_fd(void)
{
    return current;
}

int stderr_replace(int fd)
{
    (void)pthread_mutex_lock(&moving);
    int result = spare >= 0 ? dup3(fd, spare, O_CLOEXEC) : 0;
    if (result >= 0 && current == STDERR_FILENO) {
        result = dup2(fd, STDERR_FILENO);
    }
    (void)pthread_mutex_unlock(&moving);
    return result;
}

const char *stderr_priority(int fd, const char *prefix)
{
    const char *journal = getenv("JOURNAL_STREAM");
    char id[48];
    struct stat file;
    int type;
    fd = fd == STDERR_FILENO ? current : fd;
    /* fstat() could block if the descriptor were not a socket. */
    if (journal == NULL ||
        getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &(socklen_t){sizeof type}) !=
            0 ||
        fstat(fd, &file) != 0) {
        return "";
    }
    (void)snprintf(id, sizeof id, "%lu:%lu", file.st_dev, file.st_ino);
    return strcmp(id, journal) == 0 ? prefix : "";
}

const char *stderr_priority_of(const char *line)
{
    return stderr_priority(fileno(stderr),
                           strncmp(line, "Error: ", 7) == 0     ? "<3>"
                           : strncmp(line, "Warning: ", 9) == 0 ? "<4>"
                                                                : "");
}

void stderr_capture_begin(void)
{
    (void)pthread_mutex_lock(&capturing);
    captured = spare >= 0 ? memfd_create("stderr", MFD_CLOEXEC) : -1;
    if (captured >= 0) {
        (void)pthread_mutex_lock(&moving);
        current = spare;
        (void)dup2(captured, STDERR_FILENO); /* cannot fail: both are open */
        (void)pthread_mutex_unlock(&moving);
    }
}

void stderr_capture_end(void)
{
    char text[CAPTURED_MAX];
    ssize_t size = 0;
    if (captured >= 0) {
        (void)pthread_mutex_lock(&moving);
        (void)dup2(spare, STDERR_FILENO); /* cannot fail: both are open */
        current = STDERR_FILENO;
        (void)pthread_mutex_unlock(&moving);
        size = pread(captured, text, sizeof text, 0);
        (void)close(captured);
    }
    (void)pthread_mutex_unlock(&capturing);
    if (size > 0) {
        const bool ends_line = text[size - 1] == '\n';
        (void)fprintf(stderr, "%.*s\n", (int)size - ends_line, text);
    }
}
