#include "cmd/server/private_port.h"

#include "lib/base/file.h"
#include "lib/base/path.h"
#include "node/data_names.h"

static bool uses_default_port(const struct server_options *o)
{
    return !o->client_urls_given && o->listen_http_urls[0] == '\0';
}

bool private_port_is_due(const struct server_options *o)
{
    /* With --wal-dir, a new server has an empty "wal" already. */
    char wal[PATH_MAX];
    const bool has_data =
        data_dir_has_file(path_join(o->data_dir, "wal", wal), "*.wal") ||
        file_exists(o->data_dir, "store") || file_exists(o->data_dir, "member");
    return !has_data && uses_default_port(o);
}

bool private_port_applies(const struct server_options *o)
{
    return o->mounts_count > 0 && uses_default_port(o) &&
           file_exists(o->data_dir, DATA_DIR_PRIVATE_PORT);
}
