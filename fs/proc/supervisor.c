#include "fs/proc/supervisor.h"

#include <stdlib.h>
#include <string.h>

#include "fs/proc/procfs.h"
#include "lib/base/clock.h"

#define ANCESTORS_MAX 32
#define REMEMBER_NS   SECOND_NS

int64_t fs_supervisor_left_ns(uint32_t supervisor)
{
    struct fs_proc p = fs_proc_open_fdinfo(supervisor, FS_SUPERVISOR_TIMER_FD);
    /* The line is "it_value: (SECONDS, NANOSECONDS)". */
    const char *time = fs_proc_find(&p, "it_value: (");
    const int64_t left_ns =
        time[0] == '\0' ? -1
                        : (int64_t)(fs_proc_column(time, 0) * SECOND_NS +
                                    fs_proc_column(time, 1));
    fs_proc_close(&p);
    return left_ns;
}

static uint32_t search(uint32_t id)
{
    for (size_t i = 0; id > 1 && i < ANCESTORS_MAX; i++) {
        struct fs_proc p = fs_proc_open_thread(id, "status");
        const bool has_name =
            strcmp(fs_proc_find(&p, "Name:\t"), FS_SUPERVISOR_NAME) == 0;
        const uint32_t parent =
            (uint32_t)strtoul(fs_proc_find(&p, "PPid:"), NULL, 10);
        fs_proc_close(&p);
        if (has_name && fs_supervisor_left_ns(id) >= 0) {
            return id;
        }
        id = parent;
    }
    return 0;
}

/* A busy writer asks at each write. */
uint32_t fs_supervisor_of(uint32_t thread)
{
    static thread_local struct answer {
        uint32_t thread, supervisor;
        int64_t until_ns;
    } recent[64];
    struct answer *a = &recent[thread % count_of(recent)];
    const int64_t now_ns = clock_ns(CLOCK_MONOTONIC);
    if (a->thread != thread || now_ns >= a->until_ns) {
        *a = (struct answer){thread, search(thread), now_ns + REMEMBER_NS};
    }
    return a->supervisor;
}
