#include "cmd/server/capabilities.h"

#include <errno.h>
#include <linux/capability.h>
#include <stdint.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/base/must.h"

static const int retained[] = {
    CAP_SYS_ADMIN,       /* mounting and unmounting */
    CAP_SYS_PTRACE,      /* finding the processes that have a file open */
    CAP_KILL,            /* the mount option lost_locks=kill */
    CAP_DAC_OVERRIDE,    /* other users' files; inotify replays */
    CAP_DAC_READ_SEARCH, /* open_by_handle_at(), for inotify replays */
    CAP_CHOWN,
    CAP_FOWNER,
    CAP_FSETID,
    CAP_MKNOD,
    CAP_NET_BIND_SERVICE, /* ports below 1024 */
    CAP_IPC_LOCK,         /* --memory-mlock */
};

void capabilities_reduce(void)
{
    struct __user_cap_header_struct head = {.version =
                                                _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];
    uint32_t keep[_LINUX_CAPABILITY_U32S_3] = {0};
    for (size_t i = 0; i < count_of(retained); i++) {
        keep[CAP_TO_INDEX(retained[i])] |= CAP_TO_MASK(retained[i]);
    }
    if (syscall(SYS_capget, &head, sets) != 0 ||
        (sets[0].effective & CAP_TO_MASK(CAP_SYS_PTRACE)) == 0) {
        return;
    }
    for (int i = 0; prctl(PR_CAPBSET_READ, i, 0, 0, 0) >= 0; i++) {
        if ((keep[CAP_TO_INDEX(i)] & CAP_TO_MASK(i)) == 0) {
            /* Ignore a failure to shrink the bounding set, which is
             * harmless. */
            (void)prctl(PR_CAPBSET_DROP, i, 0, 0, 0);
        }
    }
    for (size_t i = 0; i < count_of(keep); i++) {
        sets[i].effective &= keep[i];
        sets[i].permitted &= keep[i];
        sets[i].inheritable &= keep[i];
    }
    if (syscall(SYS_capset, &head, sets) != 0) {
        log_warn("cannot drop unneeded root capabilities: %s", strerror(errno));
    }
}
