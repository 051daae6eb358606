#include "cmd/share/state.h"

#include <stdio.h>

#include "cmd/share/settings.h"
#include "lib/base/file.h"

const char *share_run_dir(const char *root, const char *name,
                          char ret[PATH_MAX])
{
    (void)snprintf(ret, PATH_MAX, "%s" SHARE_RUN_DIR "/%s", root, name);
    return ret;
}

void share_state_read(const char *root, const char *name, const char *file,
                      struct buf *ret)
{
    char dir[PATH_MAX];
    if (file_read(share_run_dir(root, name, dir), file, ret, NULL) != ST_OK) {
        buf_clear(ret);
    }
}

enum status share_message_send(const char *name, const char *file,
                               const char *text, struct fault *reterr)
{
    char dir[PATH_MAX];
    return file_write(share_run_dir(share_machine_root(), name, dir), file,
                      0600, bytes_of(text), reterr);
}
