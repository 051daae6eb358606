#include "cmd/common/container.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/file.h"

/* The kernel's PROC_PID_INIT_INO, the inode of the host's PID namespace. */
#define HOST_PID_NAMESPACE 0xEFFFFFFCU
#define COMMAND_SIZE_MAX   65536

static bool is_child_of_container_init(void)
{
    struct stat own;
    return getppid() == 1 && stat("/proc/self/ns/pid", &own) == 0 &&
           own.st_ino != HOST_PID_NAMESPACE;
}

/* Appends the arguments, each followed by a NUL. They may be incomplete. */
static void read_command(const char *path, struct buf *to)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)file_read_rest(fd, to, COMMAND_SIZE_MAX);
        (void)close(fd);
    }
    buf_append(to, (struct bytes){(const uint8_t *)"\0", 2});
}

/* Returns true if PID 1's arguments include this program and its command, or
 * `start`, which becomes another command. */
static bool is_wrapped(void)
{
    struct buf own = {0}, first = {0};
    bool found = false;
    read_command("/proc/self/cmdline", &own);
    read_command("/proc/1/cmdline", &first);
    const char *program = (const char *)own.data;
    const char *command = program + strlen(program) + 1;
    for (const char *word = (const char *)first.data; word[0] != '\0';) {
        const char *next = word + strlen(word) + 1;
        found |= word != (const char *)first.data &&
                 strcmp(word, program) == 0 &&
                 (strcmp(next, command) == 0 || strcmp(next, "start") == 0);
        word = next;
    }
    buf_fini(&own);
    buf_fini(&first);
    return found;
}

/* With --pid=host the parent is the engine's process, which is visible but has
 * other mounts. */
static bool is_child_of_engine(void)
{
    char path[64];
    struct stat own, parent;
    (void)snprintf(path, sizeof path, "/proc/%ld/ns/mnt", (long)getppid());
    return getenv(CONTAINER_STATE_DIR) != NULL && getppid() != 0 &&
           stat("/proc/self/ns/mnt", &own) == 0 &&
           (stat(path, &parent) != 0 || parent.st_ino != own.st_ino);
}

bool container_is_main(void)
{
    return getpid() == 1 || (is_child_of_container_init() && is_wrapped()) ||
           is_child_of_engine();
}

bool container_may_wait(void)
{
    return container_is_main() || (getenv("NOTIFY_SOCKET") == NULL &&
                                   (is_child_of_container_init() ||
                                    getenv(CONTAINER_STATE_DIR) != NULL));
}
