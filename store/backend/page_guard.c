#include "store/backend/page_guard.h"

#include <limits.h>
#include <lmdb.h>
#include <setjmp.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "store/store.h"

#define FILE_NAME "/data.mdb"

static thread_local sigjmp_buf *volatile reader;
static thread_local volatile int written_fd = -1;

enum status page_guard_read(struct damage *damage, const char *what,
                            enum status (*run)(void *arg, struct fault *reterr),
                            void *arg, struct fault *reterr)
{
    __attribute__((uninitialized)) sigjmp_buf here;
    sigjmp_buf *const outer = reader;
    if (sigsetjmp(here, 0) == 0) {
        reader = &here;
        const enum status st = run(arg, reterr);
        reader = outer;
        return st;
    }
    reader = outer;
    return damage_report(damage, what, reterr);
}

void page_guard_begin_write(MDB_txn *txn)
{
    mdb_filehandle_t fd = -1;
    (void)mdb_env_get_fd(mdb_txn_env(txn), &fd);
    written_fd = fd;
}

void page_guard_end_write(void)
{
    written_fd = -1;
}

static void abandon_read(void)
{
    if (reader != NULL && written_fd < 0) {
        siglongjmp(*reader, 1);
    }
}

/* The name of a file that has been replaced ends in " (deleted)". Its successor
 * is not marked. */
static void mark(const char *path)
{
    char name[PATH_MAX + sizeof STORE_FATAL_NAME];
    const char *slash = strrchr(path, '/');
    if (slash != NULL && strcmp(slash, FILE_NAME) == 0) {
        (void)snprintf(name, sizeof name, "%.*s/" STORE_FATAL_NAME,
                       (int)(slash - path), path);
        (void)mknod(name, S_IFREG | 0600, 0); /* or the damage is found again */
    }
}

/* LMDB's own path is outdated after a repair or a defragmentation. */
void page_guard_failed_check(int fd)
{
    abandon_read();
    char link[32], path[PATH_MAX] = "";
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0) {
        mark(path);
    }
}

bool page_guard_fault(const char *path)
{
    if (path == NULL) {
        abandon_read();
        if (written_fd >= 0) {
            page_guard_failed_check(written_fd);
        }
        return written_fd >= 0;
    }
    const char *slash = strrchr(path, '/');
    if (slash == NULL || strncmp(slash, FILE_NAME, strlen(FILE_NAME)) != 0) {
        return false; /* such as LMDB's lock file on a full disk */
    }
    abandon_read();
    mark(path);
    return true;
}
