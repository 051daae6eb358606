#include "cmd/server/host.h"

#include "api/api.h"
#include "api/http/txn_json.h"

struct fs_host host_of(void (*metrics)(void *arg, struct buf *to), void *arg)
{
    return (struct fs_host){.version = KEELFS_VERSION,
                            .read_txn = txn_json_read,
                            .free_txn = txn_json_free,
                            .write_txn = txn_json_write,
                            .metrics = metrics,
                            .arg = arg};
}

void host_metrics(const struct mounts *m, struct buf *to)
{
    api_metrics_process(to);
    mounts_metrics(m, to);
}
