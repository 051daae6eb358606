#include "cmd/share/state.h"

#include "lib/base/file.h"
#include "lib/base/text.h"

void share_state_read(const char *root, const char *name, const char *file,
                      struct buf *ret)
{
    scoped_buf dir = {0};
    buf_printf(&dir, "%s" SHARE_RUN_DIR "/%s", root, name);
    if (file_read(buf_text(&dir), file, ret, NULL) != ST_OK) {
        buf_clear(ret);
    }
}
