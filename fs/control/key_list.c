#include "fs/control/key_list.h"

#include <errno.h>
#include <inttypes.h>

#include "fs/core/path.h"
#include "lib/base/text.h"

#define KEYS_MAX 50000 /* they are read in one turn of the event loop */

void fs_key_line(struct buf *to, struct bytes key)
{
    for (size_t i = 0; i < key.size; i++) {
        const uint8_t c = key.data[i];
        if (c < ' ' || c == 0x7f || c == '%') {
            buf_printf(to, "%%%02X", c);
        } else {
            buf_append_byte(to, c);
        }
    }
    buf_append_byte(to, '\n');
}

static void listed(struct fs_call *c)
{
    const struct kv_range_result *r = &c->range.result;
    if (r->more) {
        fs_reply_errno(c, EFBIG);
        return;
    }
    buf_clear(&c->data);
    for (size_t i = 0; i < r->items_count; i++) {
        if (!bytes_starts_with(r->items[i].key, FS_RESERVED)) {
            buf_printf(&c->data, "%" PRId64 " ", r->items[i].mod_revision);
            fs_key_line(&c->data, r->items[i].key);
        }
    }
    fs_vfile_opened(c, FS_VFILE_STREAM, buf_bytes(&c->data));
}

void fs_key_list_open(struct fs_call *c)
{
    *fs_call_range(c) = (struct kv_range_spec){
        .keys = {buf_bytes(&c->target.below), buf_bytes(&c->target.end)},
        .limit = KEYS_MAX,
        .keys_only = true,
        .count_bounded = true,
        .serializable = c->fs->options.consistency == FS_SERIALIZABLE};
    fs_call_ask_or_fail(c, listed);
}
