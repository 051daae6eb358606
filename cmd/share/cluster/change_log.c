#include "cmd/share/cluster/change_log.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "lib/base/text.h"

static void put_path(struct buf *to, const char *mount, const char *log,
                     const char *directory, const char *name)
{
    buf_printf(to, "%s/.keelfs/%s%s/%s", mount, log, directory + strlen(mount),
               name);
}

/* A NUL stays escaped, and so names no file. */
static void unescape(char *text)
{
    char *to = text;
    for (; *text != '\0' && *text != '\n'; text++) {
        uint64_t byte = 0;
        if (*text == '%' && strnlen(text, 3) == 3 &&
            text_number((struct bytes){(uint8_t *)text + 1, 2}, 16, UINT8_MAX,
                        &byte) &&
            byte != 0) {
            text += 2;
        }
        *to++ = (char)(byte != 0 ? byte : (uint8_t)*text);
    }
    *to = '\0';
}

int change_log_list(const char *mount, const char *directory,
                    void (*on_key)(void *arg, char *key, int64_t revision),
                    void *arg)
{
    scoped_buf path = {0};
    char *line = NULL, *key;
    size_t capacity = 0;
    put_path(&path, mount, "log", directory, "%keys");
    const int fd = open(buf_text(&path), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    FILE *list = fd >= 0 ? fdopen(fd, "r") : NULL;
    if (list == NULL) {
        const int error = errno;
        if (fd >= 0) {
            (void)close(fd);
        }
        return error;
    }
    while (getline(&line, &capacity, list) > 0) {
        const int64_t revision = strtoll(line, &key, 10);
        if (*key++ == ' ') {
            unescape(key);
            on_key(arg, key, revision);
        }
    }
    const int error = ferror(list) ? errno : 0;
    free(line);
    (void)fclose(list);
    return error;
}

struct watcher {
    struct buf path;
    int eventfd;
    sem_t has_own_files;
};

/* The thread has its own table of descriptors. Otherwise each child process
 * would close the log, and so wait for the mount. */
static void *watch_for_ever(void *arg)
{
    struct watcher *w = arg;
    char ignored[1 << 14];
    (void)unshare(CLONE_FILES);
    (void)sem_post(&w->has_own_files);
    for (;; (void)sleep(1)) {
        const int fd = open(buf_text(&w->path), O_RDONLY | O_CLOEXEC);
        if (fd >= 0) {
            do {
                (void)eventfd_write(w->eventfd, 1);
            } while (read(fd, ignored, sizeof ignored) > 0 || errno == EINTR);
            (void)close(fd);
        }
        /* The directory can come and go between two attempts. */
        (void)eventfd_write(w->eventfd, 1);
    }
    return NULL;
}

int change_log_watch(const char *mount, const char *directory, int eventfd)
{
    pthread_t thread;
    struct watcher *w = xcalloc(1, sizeof *w);
    put_path(&w->path, mount, "changes", directory, "%all");
    w->eventfd = eventfd;
    (void)sem_init(&w->has_own_files, 0, 0);
    const int error = pthread_create(&thread, NULL, watch_for_ever, w);
    if (error == 0) {
        (void)sem_wait(&w->has_own_files);
        (void)pthread_detach(thread);
    } else {
        buf_fini(&w->path);
        free(w);
    }
    return error;
}
