/* The cache's LMDB file; see database.h.
 *
 * A row's key is the SHA-256 of the store's key, because the store's key may be
 * too long for LMDB. Each row has a checksum. The head row holds the sum of the
 * other rows' checksums, so a missing or outdated row is detected too. */

#include "client/cache/database.h"

#include <errno.h>
#include <fcntl.h>
#include <lmdb.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/hash/sha256.h"

#define HEAD_KEY bytes_of("head")
/* LMDB's map is this many times size_max: its pages may be half empty, and
 * CACHE_REPLACE needs space for both the old and the new state. */
#define MAP_FACTOR 4
#define MAP_SLACK  (UINT64_C(4) << 20)
/* The offset of the transaction ID in a meta page of LMDB 0.9. */
#define META_TXN_AT 144

struct database {
    MDB_env *env; /* NULL: closed */
    MDB_txn *txn;
    MDB_dbi dbi;
    uint64_t map_size;
    /* The sum of the rows' checksums. Each row also adds 2^32, so that the sum
     * depends on the number of rows. */
    uint64_t sum;
};

static MDB_val val_of(struct bytes b)
{
    return (MDB_val){b.size, (void *)(uintptr_t)b.data};
}

static struct bytes bytes_of_val(MDB_val v)
{
    return (struct bytes){v.mv_data, v.mv_size};
}

static int sync_directory(void)
{
    const int fd = open(".", O_RDONLY | O_CLOEXEC);
    const int rc = fd >= 0 && fsync(fd) == 0 ? 0 : errno;
    (void)close(fd);
    return rc;
}

static int erase(struct database *d)
{
    if (d->env != NULL) {
        mdb_env_close(d->env);
        d->env = NULL;
    }
    return unlink(CACHE_FILE) == 0 || errno == ENOENT ? sync_directory()
                                                      : errno;
}

/* Checks that the file still exists, and that its two meta pages have
 * consecutive transaction IDs. If an ID were damaged, LMDB could silently use
 * the older meta page, and return an outdated state. */
static int check_file(const struct database *d)
{
    uint8_t even[8], odd[8];
    struct stat file;
    MDB_stat pages;
    int fd;
    if (mdb_env_get_fd(d->env, &fd) != 0 || mdb_env_stat(d->env, &pages) != 0 ||
        fstat(fd, &file) != 0 || pread(fd, even, 8, META_TXN_AT) != 8 ||
        pread(fd, odd, 8, (off_t)pages.ms_psize + META_TXN_AT) != 8) {
        return MDB_CORRUPTED;
    }
    const uint64_t a = get_u64(even), b = get_u64(odd);
    if (a % 2 != 0 || (a + 1 != b && b + 1 != a && (a | b) != 0)) {
        return MDB_CORRUPTED;
    }
    return file.st_nlink == 0 ? ENOENT : 0;
}

static int begin(struct database *d, unsigned flags)
{
    int rc = 0;
    if (d->env == NULL) {
        rc = mdb_env_create(&d->env);
        rc = rc != 0 ? rc : mdb_env_set_mapsize(d->env, d->map_size);
        rc = rc != 0 ? rc
                     : mdb_env_open(d->env, CACHE_FILE,
                                    MDB_NOSUBDIR | MDB_NOLOCK, 0600);
        rc = rc != 0 ? rc : sync_directory();
    }
    rc = rc != 0 ? rc : check_file(d);
    rc = rc != 0 ? rc : mdb_txn_begin(d->env, NULL, flags, &d->txn);
    return rc != 0 ? rc : mdb_dbi_open(d->txn, NULL, 0, &d->dbi);
}

/* --- reading and writing LMDB rows --- */

static uint64_t weight_of(MDB_val row)
{
    return (UINT64_C(1) << 32) + get_u32(row.mv_data);
}

static int get_row(const struct database *d, struct bytes key, MDB_val *ret)
{
    MDB_val k = val_of(key);
    const int rc = mdb_get(d->txn, d->dbi, &k, ret);
    if (rc != 0) {
        return rc;
    }
    return ret->mv_size > 4 && ret->mv_size < d->map_size &&
                   get_u32(ret->mv_data) ==
                       crc32c(crc32c(0, key),
                              bytes_after(bytes_of_val(*ret), 4))
               ? 0
               : MDB_CORRUPTED;
}

static int put_row(struct database *d, struct bytes key, struct bytes record)
{
    MDB_val k = val_of(key), row = {.mv_size = 4 + record.size};
    const int rc = mdb_put(d->txn, d->dbi, &k, &row, MDB_RESERVE);
    if (rc == 0) {
        put_u32(row.mv_data, crc32c(crc32c(0, key), record));
        memcpy((uint8_t *)row.mv_data + 4, record.data, record.size);
        d->sum += weight_of(row);
    }
    return rc;
}

static int change_row(struct database *d, struct bytes key, struct bytes record)
{
    uint8_t digest[SHA256_SIZE];
    struct sha256 hash;
    sha256_init(&hash);
    sha256_add(&hash, key);
    sha256_end(&hash, digest);
    key = (struct bytes){digest, sizeof digest};
    MDB_val k = val_of(key), old;
    int rc = get_row(d, key, &old);
    if (rc == 0) {
        d->sum -= weight_of(old);
        rc = mdb_del(d->txn, d->dbi, &k, NULL);
    }
    rc = rc == MDB_NOTFOUND ? 0 : rc;
    return rc != 0 || record.size == 0 ? rc : put_row(d, key, record);
}

/* Reads the row with the key HEAD_KEY. Sets *ret to its record, and d->sum to
 * the sum of checksums that it stores. */
static int get_head(struct database *d, struct bytes *ret)
{
    MDB_val row;
    const int rc = get_row(d, HEAD_KEY, &row);
    if (rc != 0 || row.mv_size < 12) {
        return MDB_CORRUPTED;
    }
    d->sum = get_u64((const uint8_t *)row.mv_data + 4);
    *ret = bytes_after(bytes_of_val(row), 12);
    return 0;
}

/* --- executing the parent process's requests --- */

static int read_all(struct database *d, struct buf *to)
{
    struct bytes head = BYTES_NONE;
    MDB_cursor *cursor = NULL;
    MDB_val key, row;
    if (access(CACHE_FILE, F_OK) != 0) {
        return 0;
    }
    int rc = begin(d, MDB_RDONLY);
    rc = rc != 0 ? rc : get_head(d, &head);
    rc = rc != 0 ? rc : mdb_cursor_open(d->txn, d->dbi, &cursor);
    if (rc != 0) {
        return rc;
    }
    write_sized(to, head);
    while (rc == 0 && to->size < d->map_size &&
           (rc = mdb_cursor_get(cursor, &key, &row, MDB_NEXT)) == 0) {
        /* Look the row up by key, which also checks LMDB's branch pages. */
        if (get_row(d, bytes_of_val(key), &row) != 0) {
            rc = MDB_CORRUPTED;
        } else if (key.mv_size == SHA256_SIZE) {
            d->sum -= weight_of(row);
            write_sized(to, bytes_after(bytes_of_val(row), 4));
        }
    }
    mdb_cursor_close(cursor);
    return rc == MDB_NOTFOUND && d->sum == 0 ? 0 : MDB_CORRUPTED;
}

static int commit(struct database *d, struct reader *r, bool replaces)
{
    const struct bytes head = read_sized(r);
    struct bytes old_head;
    struct buf row = {0};
    int rc = begin(d, 0);
    d->sum = 0;
    if (rc == 0) {
        rc = replaces ? mdb_drop(d->txn, d->dbi, 0) : get_head(d, &old_head);
    }
    while (rc == 0 && r->left.size > 0 && reader_ok(r)) {
        const struct bytes key = read_sized(r);
        rc = change_row(d, key, read_sized(r));
    }
    write_u64(&row, d->sum);
    buf_append(&row, head);
    rc = rc != 0 ? rc : put_row(d, HEAD_KEY, buf_bytes(&row));
    buf_fini(&row);
    if (rc == 0) {
        rc = mdb_txn_commit(d->txn);
        d->txn = NULL;
    }
    return rc;
}

static void respond(struct database *d, struct bytes request, struct buf *to)
{
    struct reader r = reader_of(request);
    const uint8_t op = read_u8(&r);
    write_u64(to, 0);
    write_u8(to, CACHE_DONE);
    const int rc = op == CACHE_READ    ? read_all(d, to)
                   : op == CACHE_ERASE ? erase(d)
                                       : commit(d, &r, op == CACHE_REPLACE);
    if (d->txn != NULL) {
        mdb_txn_abort(d->txn);
        d->txn = NULL;
    }
    if (rc != 0) {
        buf_resize(to, 8);
        write_u8(to, CACHE_FAILED);
        /* LMDB reports a short write as EIO. */
        buf_append(
            to,
            bytes_of(
                rc == EIO
                    ? "the disk that holds the mount's cache is full or failing"
                : rc == MDB_CORRUPTED ? "the file is damaged"
                                      : mdb_strerror(rc)));
        if (erase(d) != 0) {
            buf_append(to, bytes_of("; remove " CACHE_FILE " by hand"));
        }
    }
    put_u64(to->data, to->size - 8);
}

/* --- exchanging messages with the parent process --- */

static bool transfer(int socket, uint8_t *at, size_t size, bool sends)
{
    while (size > 0) {
        const ssize_t n = sends ? send(socket, at, size, MSG_NOSIGNAL)
                                : recv(socket, at, size, 0);
        if (n > 0) {
            at += n;
            size -= (size_t)n;
        } else if (n == 0 || errno != EINTR) {
            return false;
        }
    }
    return true;
}

bool cache_receive(int socket, struct buf *ret)
{
    uint8_t size[8];
    if (!transfer(socket, size, sizeof size, false)) {
        return false;
    }
    buf_resize(ret, (size_t)get_u64(size));
    return transfer(socket, ret->data, ret->size, false);
}

void cache_database_serve(int socket, uint64_t size_max)
{
    struct database d = {.map_size = (MAP_FACTOR * size_max + MAP_SLACK) &
                                     ~UINT64_C(0xffff)};
    for (bool is_open = true; is_open;) {
        struct buf request = {0}, response = {0};
        is_open = cache_receive(socket, &request);
        if (is_open) {
            respond(&d, buf_bytes(&request), &response);
            is_open = transfer(socket, response.data, response.size, true);
        }
        buf_fini(&request);
        buf_fini(&response);
    }
}
