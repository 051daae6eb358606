#include "fs/control/key_list.h"

#include <errno.h>
#include <inttypes.h>

#include "fs/core/path.h"
#include "lib/base/text.h"

#define KEYS_MAX 50000 /* a remote mount reads them in one iteration */
/* A member returns the keys in slices of this size. */
#define SLICE_KEYS  2048
#define SLICE_BYTES (256U << 10)

void fs_key_line(struct buf *to, struct bytes key)
{
    static const char hex[] = "0123456789ABCDEF";
    uint8_t *const begin = buf_reserve(to, 3 * key.size + 1);
    uint8_t *out = begin;
    for (size_t i = 0; i < key.size; i++) {
        const uint8_t c = key.data[i];
        if (c < ' ' || c == 0x7f || c == '%') {
            *out++ = '%';
            *out++ = (uint8_t)hex[c >> 4];
            *out++ = (uint8_t)hex[c & 15];
        } else {
            *out++ = c;
        }
    }
    *out++ = '\n';
    (void)buf_extend(to, (size_t)(out - begin));
}

static void listed(struct fs_call *c);

/* Asks for the keys from c->other.key on. c->size keys were listed before. */
static void ask(struct fs_call *c, int64_t revision)
{
    *fs_call_range(c) = (struct kv_range_spec){
        .keys = {buf_bytes(&c->other.key), buf_bytes(&c->target.end)},
        .revision = revision,
        .limit = KEYS_MAX + 1 - (int64_t)c->size,
        .keys_only = true,
        .count_bounded = true,
        .slice_keys = SLICE_KEYS,
        .slice_bytes = SLICE_BYTES,
        .serializable =
            revision != 0 || c->fs->options.consistency == FS_SERIALIZABLE};
    fs_call_ask(c, listed);
}

static void listed(struct fs_call *c)
{
    const struct kv_range_result *r = &c->range.result;
    if (fs_call_status(c) == ST_COMPACTED) {
        fs_key_list_open(c); /* all slices must be of one revision */
        return;
    }
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    c->size += r->items_count;
    if (c->size > KEYS_MAX) {
        fs_reply_errno(c, EFBIG);
        return;
    }
    for (size_t i = 0; i < r->items_count; i++) {
        if (!bytes_starts_with(r->items[i].key, FS_RESERVED)) {
            buf_printf(&c->data, "%" PRId64 " ", r->items[i].mod_revision);
            fs_key_line(&c->data, r->items[i].key);
        }
    }
    if (r->next.size == 0) {
        fs_vfile_opened_with_data(c, FS_VFILE_STREAM);
        return;
    }
    buf_clear(&c->other.key);
    buf_append(&c->other.key, r->next);
    ask(c, c->range.spec.revision != 0 ? c->range.spec.revision
                                       : fs_call_revision(c));
}

void fs_key_list_open(struct fs_call *c)
{
    c->size = 0;
    buf_clear(&c->data);
    buf_clear(&c->other.key);
    buf_append(&c->other.key, buf_bytes(&c->target.below));
    ask(c, 0);
}
