#include "cmd/local/share_name.h"

#include <ctype.h>
#include <fnmatch.h>

#include "cmd/local/units.h"
#include "lib/base/text.h"

bool share_name_of_path(const char *path, struct buf *to)
{
    scoped_buf name = {0};
    const char *first = path + strspn(path, "/");
    if (*first == '\0' || fnmatch("*/.?(.)?(/*)", path, FNM_EXTMATCH) == 0) {
        return false;
    }
    buf_puts(&name, SHARE_PATH_PREFIX);
    for (const char *at = first; *at != '\0'; at++) {
        const unsigned char c = (unsigned char)*at;
        /* Commands drop the suffix ".service" from a name. */
        const bool is_plain_dot =
            c == '.' && at != first && strcmp(at, ".service") != 0;
        if (c == '/') {
            buf_puts(&name, at[1] != '/' && at[1] != '\0' ? "-" : "");
        } else if ((isascii(c) && isalnum(c)) || c == '_' || is_plain_dot) {
            buf_append_byte(&name, c);
        } else {
            buf_printf(&name, "\\x%02x", c);
        }
    }
    return unit_parse_name(buf_text(&name), to);
}
