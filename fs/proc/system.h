/* What the rest of fs/ asks about the processes that call it. */
#ifndef FS_PROC_SYSTEM_H
#define FS_PROC_SYSTEM_H

#include <sys/types.h>
#include <sys/uio.h>

#include "fs/proc/credentials.h"
#include "fs/proc/identity.h"

/* A file as /proc shows it. */
struct fs_file {
    uint64_t number; /* its inode number */
    uint64_t device; /* 0: any */
    mode_t rights;   /* S_IRUSR, S_IWUSR: how it is open; 0: in any way */
    uint32_t waits;  /* a thread of the process that waits for us; 0: none */
    size_t *budget;  /* of system calls, which is used up; NULL: no limit */
    /* What those who wait were seen to have on this device, for questions that
     * had all come before the first look; empty at first.  NULL: not kept. */
    struct buf *seen;
};
struct fs_descriptor {
    int flags; /* of the open */
    int64_t offset;
};
#define FS_UNSEEN       SIZE_MAX
#define FS_OPENS_UNSEEN (-1)
#define FS_FILE_COST    4 /* system calls to read a file of /proc */

enum {
    FS_DOES_NAME = 1,  /* mkdir, mknod, symlink, link, bind or rename */
    FS_DOES_WATCH = 2, /* inotify or fanotify */
    FS_DOES_HOLD = 4   /* opens, enters or watches it, and follows links */
};

/* What the kernel's numbers stand for outside of it; replaced by tests. */
struct fs_system {
    uint32_t (*thread_group)(uint32_t thread);
    /* Whether the thread is about to die of a signal; false if unknown. */
    bool (*is_dying)(uint32_t thread);
    /* What follows is asked of living processes, which may wait for the answer
     * to a request: nothing there may wait for one of them. */
    /* The thread group that made this one; 0: none, or unknown. */
    uint32_t (*parent)(uint32_t group);
    /* Those that it has made within that time and that live; how many.
     * FS_UNSEEN: they cannot be seen, are more than `max`, or would take more
     * system calls than *budget, which is used up. */
    size_t (*children)(uint32_t group, int64_t age_ns, uint32_t *ret,
                       size_t max, size_t *budget);
    /* fs_process_is_older(), below.  NULL: it is never seen to be. */
    bool (*is_older)(uint32_t group, int64_t age_ns);
    /* The number of the thread that was made last; 0, or NULL: unknown, or
     * parent() may not see them all. */
    uint32_t (*newest)(void);
    /* Its descriptors of the file; FS_UNSEEN: they cannot be seen, or not
     * within the budget. */
    size_t (*descriptors)(uint32_t group, const struct fs_file *file,
                          struct fs_descriptor *ret, size_t max);
    /* Whether the thread ends because of a signal. */
    bool (*was_killed)(uint32_t thread);
    /* Whether it exits while /proc hides why.  NULL: never. */
    bool (*exits_unseen)(uint32_t thread);
    /* Whether the thread is in a system call that changes what it names; false
     * also when that cannot be seen.  Its request must be unanswered. */
    bool (*is_writing)(uint32_t thread);
    /* How it opens what it names, as access(2) has it: 0: it does not;
     * FS_OPENS_UNSEEN: that cannot be seen, perhaps not yet.  NULL: never. */
    int (*opens)(uint32_t thread);
    /* What its system call does with a directory that it names: FS_DOES_...; 0
     * also if it is hidden; FS_OPENS_UNSEEN if it is not asleep yet.  NULL:
     * always 0. */
    int (*doing)(uint32_t thread);
    /* Whether /proc is known to hide its descriptors.  Makes no system call
     * after the first time.  NULL: never. */
    bool (*is_hidden)(uint32_t uid, uint32_t thread);
    /* As in fs/proc/credentials.h.  NULL: no groups; root has all. */
    void (*groups)(uint32_t thread, struct fs_credentials *c);
    bool (*capabilities)(uint32_t thread, struct fs_credentials *c);
    /* As in fs/proc/identity.h.  NULL: no names are known. */
    void (*identity)(uint32_t uid, uint32_t thread, int64_t now_ns,
                     struct fs_identity *ret);
    /* A clock that goes on while the machine sleeps; NULL: the owner's does. */
    int64_t (*awake_ns)(void);
    /* Unix time, as the machine has it now.  NULL: fs_wall_ns(). */
    int64_t (*wall_ns)(void);
    /* A random number of this process that users cannot learn.  NULL: 0. */
    uint64_t (*secret)(void);
    /* The device's packets, in the place of the attached descriptor's; NULL:
     * the descriptor is read and written. */
    ssize_t (*read)(void *device, void *to, size_t size);
    ssize_t (*write)(void *device, const struct iovec *parts, int count);
    void *device;
};

/* fs/proc/process.c */
extern const struct fs_system fs_system_real;
/* fs_file.rights of what was opened with these flags. */
mode_t fs_rights_of(int flags);

/* fs/proc/syscall.c: of what /proc/THREAD/syscall says. */
bool fs_syscall_writes(const char *text);
int fs_syscall_opens(const char *text);
int fs_syscall_does(const char *text);

/* Whether the process is seen to have run for that long, so that its ID has not
 * been reused since. */
bool fs_process_is_older(uint32_t process, int64_t age_ns);

#endif
