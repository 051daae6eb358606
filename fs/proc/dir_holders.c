/* Reading the /proc links of a process blocks while that process closes a file
 * in execve(), on any mount. The scan therefore pauses until execve() is over.
 * If the process hangs there, the scan reports every directory as in use. */

#include "fs/proc/dir_holders.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "fs/proc/procfs.h"

#define PAUSE_NS   2000000
#define PAUSES_MAX 250 /* per scan */

static void found(struct fs_look *look, uint64_t id)
{
    for (size_t i = 0; i < look->count; i++) {
        look->at[i].held |= look->at[i].id == id;
    }
}

/* Marks the directory that a link in /proc points to as held. The link is
 * followed only if its target ends in the name of a directory in `look`.
 * Returns true if it is an inotify or fanotify descriptor. */
static bool check_link(struct fs_look *look, dev_t device, int directory,
                       const char *link)
{
    char text[PATH_MAX];
    struct statx stx;
    const ssize_t size = readlinkat(directory, link, text, sizeof text - 1);
    text[size > 0 ? size : 0] = '\0';
    const char *name = text[0] == '/' ? strrchr(text, '/') + 1 : NULL;
    bool named = false;
    for (size_t i = 0; name != NULL && !named && i < look->count; i++) {
        named = strncmp(name, look->at[i].name, strlen(look->at[i].name)) == 0;
    }
    if (named &&
        statx(directory, link, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, STATX_INO,
              &stx) == 0 &&
        makedev(stx.stx_dev_major, stx.stx_dev_minor) == device) {
        found(look, stx.stx_ino);
    }
    return strcmp(text, "anon_inode:inotify") == 0 ||
           strcmp(text, "anon_inode:[fanotify]") == 0;
}

static void check_process(struct fs_look *look, dev_t device, uint32_t process)
{
    struct fs_proc fds = fs_proc_open(process, "fd");
    (void)check_link(look, device, fds.fd, "../cwd");
    (void)check_link(look, device, fds.fd, "../root");
    for (uint32_t fd; fs_proc_next_id(&fds, &fd);) {
        char link[16];
        (void)snprintf(link, sizeof link, "%u", fd);
        if (check_link(look, device, fds.fd, link)) {
            struct fs_proc info = fs_proc_open_fdinfo(process, fd);
            for (struct fs_mark m; fs_proc_next_mark(&info, &m);) {
                found(look, m.device == device ? m.inode : 0);
            }
            fs_proc_close(&info);
        }
    }
    fs_proc_close(&fds);
}

void fs_holders_look(struct fs_look *look)
{
    static const struct timespec pause = {.tv_nsec = PAUSE_NS};
    /* Do not wait again for the process that hung in the last scan. */
    const long hung = look->hung;
    struct fs_proc all = fs_proc_open(0, "");
    unsigned pauses = 0;
    look->hung = 0;
    for (uint32_t id; look->hung == 0 && fs_proc_next_id(&all, &id);) {
        while (look->hung == 0 && fs_proc_memory(id) == FS_MEMORY_EXECVE) {
            look->hung = id == hung || pauses++ >= PAUSES_MAX ? id : 0;
            (void)nanosleep(&pause, NULL);
        }
        if (look->hung == 0) {
            check_process(look, look->device, id);
        }
    }
    for (size_t i = 0; look->hung != 0 && i < look->count; i++) {
        look->at[i].held = true;
    }
    fs_proc_close(&all);
}
