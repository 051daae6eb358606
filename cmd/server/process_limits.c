#include "cmd/server/process_limits.h"

#include <errno.h>
#include <malloc.h>
#include <sys/mman.h>
#include <sys/resource.h>

void limits_keep_some_memory(void)
{
#ifdef M_TOP_PAD
    (void)mallopt(M_TOP_PAD, 4 << 20);
    (void)mallopt(M_MMAP_THRESHOLD, 4 << 20);
    (void)mallopt(M_TRIM_THRESHOLD, 32 << 20);
    /* Each thread's own arena takes 64 MiB of address space, which the store's
     * map needs under `ulimit -v`. */
    struct rlimit limit;
    if (getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY) {
        (void)mallopt(M_ARENA_MAX, 1);
    }
#endif
}

enum status limits_stay_in_memory(struct fault *reterr)
{
    struct rlimit limit = {RLIM_INFINITY, RLIM_INFINITY};
    if (setrlimit(RLIMIT_MEMLOCK, &limit) != 0 &&
        (getrlimit(RLIMIT_MEMLOCK, &limit) != 0 ||
         limit.rlim_cur != RLIM_INFINITY)) {
        return fault_set(
            reterr, ST_DENIED,
            "--memory-mlock needs an unlimited RLIMIT_MEMLOCK: run 'ulimit -l "
            "unlimited', or set LimitMEMLOCK=infinity in the systemd unit");
    }
    return mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT) == 0
               ? ST_OK
               : fault_sys(reterr, errno, "--memory-mlock: cannot lock memory");
}

void limits_raise_open_files(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        (void)setrlimit(RLIMIT_NOFILE, &limit); /* else the old one holds */
    }
}
