/* The size of LMDB's memory map.
 *
 * The map must cover the whole file. Its unused part, the reserve, costs only
 * address space, of which some machines have just 512 GiB. The map grows when
 * half of the reserve is used. The other half takes the writes while a snapshot
 * is open, because LMDB moves the map when it grows. */

#include <errno.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "store/backend/lmdb_env.h"
#include "store/store.h"

#define RESERVE_QUOTAS 8
#define RESERVE_MIN    (UINT64_C(4) << 30)
#define RESERVE_MAX    (UINT64_C(64) << 30)
/* Under `ulimit -v`, the reserve is at most this part of the limit. The rest is
 * for the heap, and for the maps of an import and a defragmentation. */
#define LIMIT_PART 16
#define ALIGNMENT  (UINT64_C(64) << 10) /* the largest page size */

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t reserve_of(const struct store_options *o, uint64_t file_bytes)
{
    if (o->map_reserve_bytes != 0) {
        return o->map_reserve_bytes;
    }
    uint64_t reserve =
        smaller(o->quota_bytes, RESERVE_MAX / RESERVE_QUOTAS) * RESERVE_QUOTAS;
    reserve = reserve > RESERVE_MIN ? reserve : RESERVE_MIN;
    reserve = reserve > file_bytes / 2 ? reserve : file_bytes / 2;
    struct rlimit limit;
    return getrlimit(RLIMIT_AS, &limit) == 0
               ? smaller(reserve, limit.rlim_cur / LIMIT_PART)
               : reserve;
}

/* LMDB drops its old map before it makes the new one, and is unusable if that
 * fails. So the address space is tested first. */
static bool has_addresses(uint64_t size)
{
    void *at = mmap(NULL, size, PROT_NONE,
                    MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    return at != MAP_FAILED && munmap(at, size) == 0;
}

uint64_t lmdb_map_size(const struct store_options *o, uint64_t needed_bytes)
{
    for (uint64_t reserve = reserve_of(o, needed_bytes);; reserve /= 2) {
        const uint64_t size =
            smaller(o->map_size,
                    (needed_bytes + reserve + ALIGNMENT) & ~(ALIGNMENT - 1));
        if (has_addresses(size)) {
            return size;
        }
        if (reserve < ALIGNMENT) {
            return 0;
        }
    }
}

uint64_t lmdb_map_wanted(const struct lmdb_env *e,
                         const struct store_options *o, uint64_t write_bytes)
{
    MDB_envinfo info;
    const uint64_t needed = lmdb_env_file_bytes(e) + write_bytes;
    if (mdb_env_info(e->env, &info) != MDB_SUCCESS ||
        info.me_mapsize >= needed + reserve_of(o, needed) / 2) {
        return 0;
    }
    const uint64_t size = lmdb_map_size(o, needed);
    return size > info.me_mapsize ? size : 0;
}

enum status lmdb_map_fault(struct fault *reterr, uint64_t size)
{
    return fault_set(reterr, ST_IO,
                     "cannot map %llu MiB for the store's file (data.mdb): the "
                     "process is out of address space; raise its limit "
                     "(ulimit -v, or LimitAS= in systemd)",
                     (unsigned long long)(size >> 20) + 1);
}

enum status lmdb_map_resize(const struct lmdb_env *e, uint64_t size,
                            struct fault *reterr)
{
    const int rc = size == 0 ? MDB_SUCCESS : mdb_env_set_mapsize(e->env, size);
    if (rc == ENOMEM) {
        return lmdb_map_fault(reterr, size);
    }
    return rc == MDB_SUCCESS
               ? ST_OK
               : lmdb_fault(reterr, rc, "cannot enlarge the store's map");
}
