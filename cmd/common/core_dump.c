#include "cmd/common/core_dump.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

static bool is_wanted(void)
{
    const char *value = getenv("KEELFS_CORE_DUMPS");
    return value != NULL && strcmp(value, "1") == 0;
}

void core_dump_disable(void)
{
    if (!is_wanted()) {
        (void)prctl(PR_SET_DUMPABLE, 0); /* it cannot fail */
    }
}

void core_dump_disable_for_service(void)
{
    struct rlimit limit;
    if (is_wanted()) {
        return;
    }
    /* A limit of 1, unlike 0, also stops a dump into a pipe (core(5)). */
    if (getrlimit(RLIMIT_CORE, &limit) == 0 && limit.rlim_max > 0) {
        limit.rlim_cur = 1;
        (void)setrlimit(RLIMIT_CORE, &limit); /* it is below the hard limit */
    }
    /* If a dump is written nevertheless, it has no memory. */
    const int fd = open("/proc/self/coredump_filter", O_WRONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)!write(fd, "0", 1);
        (void)close(fd);
    }
}
