#include "cmd/share/state.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/share/settings.h"
#include "lib/base/file.h"
#include "lib/base/path.h"

const char *share_run_dir(const char *root, const char *name,
                          char ret[PATH_MAX])
{
    (void)snprintf(ret, PATH_MAX, "%s" SHARE_RUN_DIR "/%s", root, name);
    return ret;
}

void share_state_read(const char *root, const char *name, const char *file,
                      struct buf *ret)
{
    char dir[PATH_MAX], path[PATH_MAX];
    const int fd = open(path_join(share_run_dir(root, name, dir), file, path),
                        O_RDONLY | O_CLOEXEC);
    buf_clear(ret);
    /* The findings can name every path of a share. */
    if (fd >= 0 && file_read_rest(fd, ret, SIZE_MAX / 2) != 0) {
        buf_clear(ret);
    }
    (void)close(fd);
    (void)buf_text(ret);
}

enum status share_message_send(const char *name, const char *file,
                               const char *text, struct fault *reterr)
{
    char dir[PATH_MAX];
    return file_write(share_run_dir(share_machine_root(), name, dir), file,
                      0600, bytes_of(text), reterr);
}
