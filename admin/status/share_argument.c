#include "admin/status/share_argument.h"

#include <fnmatch.h>

#include "lib/base/text.h"

bool share_name_is_path(const char *name)
{
    return strncmp(name, SHARE_PATH_PREFIX, strlen(SHARE_PATH_PREFIX)) == 0;
}

const char *share_name_put_argument(const char *name, struct buf *to)
{
    if (!share_name_is_path(name)) {
        buf_puts(to, name);
        return buf_text(to);
    }
    for (const char *at = name + strlen(SHARE_PATH_PREFIX) - 1; *at != '\0';
         at++) {
        if (fnmatch("\\\\x[[:xdigit:]][[:xdigit:]]*", at, 0) == 0) {
            buf_append_byte(to, (uint8_t)(16 * text_hex_digit((uint8_t)at[2]) +
                                          text_hex_digit((uint8_t)at[3])));
            at += 3;
        } else {
            buf_append_byte(to, *at == '-' ? '/' : (uint8_t)*at);
        }
    }
    return buf_text(to);
}
