/* `compaction` discards the history before a revision. */

#include <inttypes.h>
#include <stdio.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/commands/keys.h"
#include "cmd/ctl/rpc.h"
#include "cmd/ctl/wait_progress.h"

const struct ctl_flag ctl_compaction_flags[] = {
    {"physical", 0, CTL_BOOL, "false",
     "Wait until the compacted revisions are removed from disk"},
    {0},
};

int ctl_compaction(const struct args *a)
{
    Etcdserverpb__CompactionRequest request = {0};
    char why[256];
    uint64_t revision;
    ctl_expect_arguments(a, 1, "compaction command needs 1 argument");
    if (!keys_number(a->words[0], 10, INT64_MAX, &revision, why)) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    request.revision = (int64_t)revision;
    request.physical = args_bool(a, "physical");
    session_begin(a);
    if (request.physical) {
        session_default_timeout(SESSION_MAINTENANCE_MS);
        waiting_begin("compacting", "versions",
                      "etcd_debugging_mvcc_db_compaction_keys_total", NULL);
    }
    (void)rpc_compact(request);
    waiting_end();
    (void)printf("compacted revision %" PRId64 "\n", request.revision);
    return 0;
}
