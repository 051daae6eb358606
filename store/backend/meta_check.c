/* The transaction numbers of LMDB's meta pages (format 1 of LMDB 0.9). */

#include "store/backend/meta_check.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <unistd.h>

#include "lib/base/codec.h"

/* Behind the page's header (16 bytes): magic and version (4 each), address and
 * size of the map (8 each), two databases (48 each), last page (8). */
#define META_MAGIC_AT     16
#define META_PAGE_SIZE_AT 40
#define META_LAST_PAGE_AT 136
#define META_TXN_AT       144
#define META_READ_SIZE    152
#define META_MAGIC        0xBEEFC0DEu

static enum status read_meta(const struct lmdb_env *e, int fd, unsigned page,
                             uint64_t *ret_txn, struct fault *reterr)
{
    uint8_t meta[META_READ_SIZE];
    const ssize_t got =
        pread(fd, meta, sizeof meta, (off_t)(page * e->page_size));
    if (got < 0) {
        return fault_sys(reterr, errno,
                         "cannot read the store's file (data.mdb)");
    }
    if (got != (ssize_t)sizeof meta ||
        get_u32(meta + META_MAGIC_AT) != META_MAGIC) {
        return fault_set(reterr, ST_CORRUPT,
                         "the store is damaged: header page %u of its file "
                         "data.mdb is invalid; replace this member, or restore "
                         "a backup if no member is intact",
                         page);
    }
    *ret_txn = get_u64(meta + META_TXN_AT);
    return ST_OK;
}

enum status meta_check(const struct lmdb_env *e, struct fault *reterr)
{
    mdb_filehandle_t fd;
    uint64_t even = 0;
    uint64_t odd = 0;
    const int rc = mdb_env_get_fd(e->env, &fd);
    if (rc != MDB_SUCCESS) {
        return lmdb_fault(reterr, rc,
                          "cannot stat the store's file (data.mdb)");
    }
    enum status st = read_meta(e, fd, 0, &even, reterr);
    if (st == ST_OK) {
        st = read_meta(e, fd, 1, &odd, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    const bool adjacent = even + 1 == odd || odd + 1 == even;
    if (!adjacent || even % 2 != 0) {
        return fault_set(
            reterr, ST_CORRUPT,
            "the store is damaged: the two header pages of its file data.mdb "
            "do not match (transactions %llu and %llu); replace this member, "
            "or restore a backup if no member is intact",
            (unsigned long long)even, (unsigned long long)odd);
    }
    return ST_OK;
}

bool meta_is_damaged(const char *directory)
{
    char path[4096];
    (void)snprintf(path, sizeof path, "%s/data.mdb", directory);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    const uint64_t size = (uint64_t)lseek(fd, 0, SEEK_END);
    uint32_t page_size = 0;
    bool is_damaged = false;
    for (int page = 0; page < 2 && !is_damaged; page++) {
        uint8_t meta[META_READ_SIZE] = {0};
        if (pread(fd, meta, sizeof meta, page_size) < 0) {
            is_damaged = errno == EIO || errno == EBADMSG || errno == EUCLEAN;
            break;
        }
        page_size = get_u32(meta + META_PAGE_SIZE_AT);
        is_damaged = page_size == 0 ||
                     get_u64(meta + META_LAST_PAGE_AT) / 2 > size / page_size;
    }
    (void)close(fd);
    return is_damaged;
}
