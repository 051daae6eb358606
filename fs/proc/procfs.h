/* The one reader of /proc: files record by record, and directories of
 * processes, threads or descriptors number by number.
 *
 * Processes may be waiting for the caller, so nothing here sends a request to a
 * mount.  And a process in execve() keeps a lock while it closes files, which
 * kcmp(2), its links (fd/N, cwd), "stat" and whatever shows its memory wait
 * for.  "status", "statm", "mountinfo" and the "fdinfo" of files never do; that
 * of an epoll waits while one of its files is polled, which is not by us after
 * fs_replay_first_poll(). */
#ifndef FS_PROC_PROCFS_H
#define FS_PROC_PROCFS_H

#include <sys/stat.h>

#include "lib/base/buf.h"

/* If it cannot be opened or read, it has no more records and `error` is set. */
struct fs_proc {
    int fd;
    int error;
    bool ended;
    bool stays_open;
    struct buf text;
    size_t at;
};

/* /proc/ID/NAME; /proc/NAME if `id` is 0.  Always to be closed. */
struct fs_proc fs_proc_open(uint32_t id, const char *name);
/* The same by an ID from a request, which is of our pid namespace. */
struct fs_proc fs_proc_open_thread(uint32_t thread, const char *name);
struct fs_proc fs_proc_open_fdinfo(uint32_t id, uint32_t descriptor);
/* Files that each write or close needs.  They stay open for the last few
 * threads, because opening one costs several times as much as reading it. */
enum fs_proc_file { FS_PROC_COMM, FS_PROC_STATM, FS_PROC_FD, FS_PROC_FILES };
/* Like fs_proc_open_thread(), and `text` has the first chunk already.  Close it
 * before the next call for the same kind of file. */
struct fs_proc fs_proc_reopen(uint32_t thread, enum fs_proc_file file);
void fs_proc_close(struct fs_proc *p);
bool fs_proc_stat(uint32_t id, const char *name, struct stat *ret);

/* Whether it could not be read for another reason than that the thread, or its
 * descriptor, is gone: no right to, hidepid, a lack of descriptors. */
bool fs_proc_failed(const struct fs_proc *p, uint32_t thread);

/* The next record, without its delimiter, valid until the next call; NULL at
 * the end. */
char *fs_proc_next(struct fs_proc *p, char delimiter);
/* The rest of the next line that begins with `name`; "" if there is none. */
char *fs_proc_find(struct fs_proc *p, const char *name);
/* The next entry of a directory whose name is a number. */
bool fs_proc_next_id(struct fs_proc *p, uint32_t *ret);

/* A mark of inotify or fanotify (proc_pid_fdinfo(5)). */
struct fs_mark {
    dev_t device;   /* 0: it is on a mount, which may be of any device */
    uint64_t inode; /* 0: it is on more than one */
};
bool fs_proc_next_mark(struct fs_proc *fdinfo, struct fs_mark *ret);

enum fs_memory {
    FS_MEMORY_NONE,    /* the process is exiting, or cannot be seen */
    FS_MEMORY_EXECVE,  /* no program yet: it may be closing files */
    FS_MEMORY_PROGRAM, /* it runs */
};
enum fs_memory fs_proc_memory(uint32_t id);
enum fs_memory fs_statm_memory(const char *statm);
/* The number after `skip` others that are separated by spaces; 0: none. */
uint64_t fs_proc_column(const char *text, int skip);

/* Whether the thread is seen to be in our user namespace. */
bool fs_proc_shares_users(uint32_t thread);
/* Whether it hides processes of our pid namespace, as hidepid does. */
bool fs_proc_hides(void);
/* Whether it lists every process of the machine. */
bool fs_proc_shows_all(void);

/* Without a request to the filesystem; 0: unknown. */
dev_t fs_device_of(const char *path);
dev_t fs_device_at(int directory, const char *path); /* "": the directory */

#endif
