/* Which system calls write, and which open what they name: what
 * proc_pid_syscall(5) shows, judged. */

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fanotify.h>
#include <sys/inotify.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "fs/proc/system.h"
#include "lib/base/must.h"

#define ARGUMENTS_MAX 6

struct call {
    long number;
    unsigned long arguments[ARGUMENTS_MAX];
    unsigned long stack;
};

/* False: it cannot be seen; the thread runs, or is in none. */
static bool read_call(const char *text, struct call *ret)
{
    char *end;
    ret->number = strtol(text, &end, 10);
    for (size_t i = 0; i <= ARGUMENTS_MAX; i++) {
        const char *at = end;
        const unsigned long value = strtoul(at, &end, 16);
        if (end == at) {
            return false;
        }
        if (i < ARGUMENTS_MAX) {
            ret->arguments[i] = value;
        } else {
            ret->stack = value;
        }
    }
    return true;
}

static bool is_in(long number, const long *list, size_t count)
{
    size_t i = 0;
    while (i < count && list[i] != number) {
        i++;
    }
    return i < count;
}

static bool opens_for_writing(unsigned long flags)
{
    return (flags & O_ACCMODE) != O_RDONLY ||
           (flags & (O_CREAT | O_TRUNC)) != 0;
}

static const long writing[] = {
#ifdef SYS_creat
    SYS_creat,
#endif
#ifdef SYS_mkdir
    SYS_mkdir,       SYS_mknod,       SYS_symlink,   SYS_link,
    SYS_rename,      SYS_unlink,      SYS_rmdir,     SYS_chmod,
    SYS_chown,       SYS_lchown,      SYS_utime,     SYS_utimes,
    SYS_futimesat,
#endif
#ifdef SYS_renameat
    SYS_renameat,
#endif
    SYS_mkdirat,     SYS_mknodat,     SYS_symlinkat, SYS_linkat,
    SYS_renameat2,   SYS_unlinkat,    SYS_truncate,  SYS_fchmodat,
    SYS_fchownat,    SYS_utimensat,   SYS_setxattr,  SYS_lsetxattr,
    SYS_removexattr, SYS_lremovexattr};

bool fs_syscall_writes(const char *text)
{
    struct call c;
    if (!read_call(text, &c)) {
        return false;
    }
#ifdef SYS_open
    if (c.number == SYS_open) {
        return opens_for_writing(c.arguments[1]);
    }
#endif
    if (c.number == SYS_openat) {
        return opens_for_writing(c.arguments[2]);
    }
    return is_in(c.number, writing, count_of(writing));
}

/* Nobody keeps anything of what these name. */
static const long naming[] = {
#ifdef SYS_stat
    SYS_stat,       SYS_lstat,      SYS_access,     SYS_readlink,
#endif
#ifdef SYS_newfstatat
    SYS_newfstatat,
#endif
#ifdef SYS_faccessat2
    SYS_faccessat2,
#endif
    SYS_statx,      SYS_faccessat,  SYS_readlinkat, SYS_getxattr, SYS_lgetxattr,
    SYS_listxattr,  SYS_llistxattr, SYS_bind,       SYS_statfs};

static int opened_by(unsigned long flags)
{
    const unsigned long mode = flags & O_ACCMODE;
    if ((flags & (O_CREAT | O_EXCL)) == (O_CREAT | O_EXCL)) {
        return 0; /* it is there */
    }
    /* What is only pointed at can be opened without asking again. */
    return (flags & O_PATH) != 0 ? FS_OPENS_UNSEEN
           : mode == O_RDONLY    ? R_OK
           : mode == O_WRONLY    ? W_OK
                                 : R_OK | W_OK;
}

int fs_syscall_opens(const char *text)
{
    struct call c = {0};
    /* Threads that work for io_uring have no stack, and show some call of who
     * began them. */
    if (!read_call(text, &c) || c.stack == 0) {
        return FS_OPENS_UNSEEN;
    }
#ifdef SYS_open
    if (c.number == SYS_open) {
        return opened_by(c.arguments[1]);
    }
#endif
    if (c.number == SYS_openat) {
        return opened_by(c.arguments[2]);
    }
#ifdef SYS_creat
    if (c.number == SYS_creat) {
        return W_OK;
    }
#endif
    if (c.number == SYS_connect) {
        return W_OK;
    }
    if (c.number == SYS_execve || c.number == SYS_execveat) {
        return X_OK;
    }
    return is_in(c.number, naming, count_of(naming)) ||
                   is_in(c.number, writing, count_of(writing))
               ? 0
               : FS_OPENS_UNSEEN;
}

static const long giving_names[] = {
#ifdef SYS_mkdir
    SYS_mkdir,    SYS_mknod,   SYS_symlink,   SYS_link,   SYS_rename,
#endif
#ifdef SYS_renameat
    SYS_renameat,
#endif
    SYS_mkdirat,  SYS_mknodat, SYS_symlinkat, SYS_linkat, SYS_bind,
    SYS_renameat2};

static int holds_unless(unsigned long flags, unsigned long no_follow)
{
    return (flags & no_follow) == 0 ? FS_DOES_HOLD : 0;
}

int fs_syscall_does(const char *text)
{
    struct call c = {0};
    if (!read_call(text, &c)) {
        return strncmp(text, "running", 7) == 0 ? FS_OPENS_UNSEEN : 0;
    }
    if (c.stack == 0) {
        return 0; /* io_uring */
    }
    switch (c.number) {
    case SYS_inotify_add_watch:
        return FS_DOES_WATCH | holds_unless(c.arguments[2], IN_DONT_FOLLOW);
    case SYS_fanotify_mark:
        return FS_DOES_WATCH |
               holds_unless(c.arguments[1], FAN_MARK_DONT_FOLLOW);
    case SYS_openat:
        return holds_unless(c.arguments[2], O_NOFOLLOW | O_CREAT);
    case SYS_chdir:
        return FS_DOES_HOLD;
    case SYS_splice:
    case SYS_sendfile:
        return FS_DOES_SPLICE;
    case SYS_fchmod:
    case SYS_fchown:
    case SYS_fgetxattr:
    case SYS_flistxattr:
    case SYS_fsetxattr:
    case SYS_fremovexattr:
        return FS_DOES_USE_DESCRIPTOR;
    case SYS_utimensat: /* futimens(3) passes no path */
        return c.arguments[1] == 0 ? FS_DOES_USE_DESCRIPTOR : 0;
    default:
        return is_in(c.number, giving_names, count_of(giving_names))
                   ? FS_DOES_NAME
                   : 0;
    }
}
