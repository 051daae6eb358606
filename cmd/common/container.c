#include "cmd/common/container.h"

#include <errno.h>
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

/* Returns true if an argument of PID 1 names this program. */
static bool is_wrapped(void)
{
    struct buf command = {0};
    bool found = false;
    const int fd = open("/proc/1/cmdline", O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    /* After a failure, fewer arguments are compared. */
    (void)file_read_rest(fd, &command, COMMAND_SIZE_MAX);
    (void)close(fd);
    buf_append_byte(&command, 0);
    for (size_t at = 0; at < command.size;) {
        const char *word = (const char *)command.data + at;
        const char *slash = strrchr(word, '/');
        found |= at > 0 && strcmp(slash != NULL ? slash + 1 : word,
                                  program_invocation_short_name) == 0;
        at += strlen(word) + 1;
    }
    buf_fini(&command);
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
