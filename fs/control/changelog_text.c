#include "fs/control/changelog_text.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "lib/base/json.h"
#include "lib/base/time_units.h"
#include "lib/kv/author.h"

static void put(struct buf *to, const char *text)
{
    buf_append(to, bytes_of(text));
}

static void put_bytes(struct buf *to, const char *name, struct bytes b)
{
    const bool text = utf8_is_valid(b);
    put(to, ",\"");
    put(to, name);
    put(to, text ? "\":" : "_base64\":\"");
    if (text) {
        json_put_text(to, b);
    } else {
        base64_put(to, b);
        put(to, "\"");
    }
}

static void put_time(struct buf *to, int64_t ns)
{
    const time_t seconds = (time_t)(ns / SECOND_NS);
    struct tm t;
    char text[64], fraction[16];
    if (ns <= 0 || gmtime_r(&seconds, &t) == NULL ||
        strftime(text, sizeof text, ",\"time\":\"%Y-%m-%dT%H:%M:%S", &t) == 0) {
        return; /* the revision has no time */
    }
    (void)snprintf(fraction, sizeof fraction, ".%09dZ\"",
                   (int)(ns % SECOND_NS));
    put(to, text);
    put(to, fraction);
}

void fs_log_line_head(const struct kv_event *e, struct buf *to)
{
    char text[64];
    (void)snprintf(text, sizeof text, "{\"revision\":%" PRId64,
                   e->item.mod_revision);
    put(to, text);
    put_time(to, e->item.mtime_ns);
    struct buf author = {0};
    kv_author_text(e->item.author, &author);
    if (author.size > 0) {
        put_bytes(to, "author", buf_bytes(&author));
    }
    buf_fini(&author);
    put(to,
        e->type == KV_EVENT_PUT ? ",\"type\":\"PUT\"" : ",\"type\":\"DELETE\"");
    put_bytes(to, "key", e->item.key);
}

void fs_log_line_tail(const struct kv_event *e, struct buf *to)
{
    char text[64];
    if (e->item.lease != 0) {
        (void)snprintf(text, sizeof text, ",\"lease\":\"%" PRIx64 "\"",
                       (uint64_t)e->item.lease);
        put(to, text);
    }
    if (e->moved_from.size > 0) {
        put_bytes(to, "moved_from", e->moved_from);
    }
    if (e->moved_to.size > 0) {
        put_bytes(to, "moved_to", e->moved_to);
    }
    put(to, e->attrs_only ? ",\"attributes\":true" : "");
    put(to, "}\n");
}
