#include "cmd/server/mount_host.h"

#include "api/api.h"
#include "api/http/txn_json.h"
#include "lib/base/log.h"
#include "lib/base/text.h"

struct fs_host host_of(void (*metrics)(void *arg, struct buf *to), void *arg)
{
    return (struct fs_host){.version = KEELFS_VERSION,
                            .read_txn = txn_json_read,
                            .free_txn = txn_json_free,
                            .write_txn = txn_json_write,
                            .metrics = metrics,
                            .arg = arg};
}

void host_log_metrics(struct buf *to)
{
    static const char name[] = "keelfs_log_lines_dropped_total";
    buf_printf(to,
               "# HELP %s Log lines that were dropped because the log's reader "
               "or disk did not keep up.\n# TYPE %s counter\n%s %llu\n",
               name, name, name, (unsigned long long)log_dropped());
}

void host_metrics(const struct mounts *m, struct buf *to)
{
    api_metrics_process(to);
    host_log_metrics(to);
    mounts_metrics(m, to);
}
