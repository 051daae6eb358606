#include "cmd/history/deployment_keys.h"

#include <fnmatch.h>
#include <string.h>

#include "lib/base/buf.h"
#include "lib/base/text.h"

#define ROOT "/deploy/"

static bool matches(struct bytes key, const char *pattern, int flags)
{
    scoped_buf name = {0};
    buf_append(&name, key);
    return fnmatch(pattern, buf_text(&name), FNM_PATHNAME | flags) == 0;
}

bool key_is_report(struct bytes key)
{
    return matches(key, ROOT "*/machines/?*", 0);
}

bool key_is_among_reports(struct bytes key)
{
    return matches(key, ROOT "*/machines", FNM_LEADING_DIR);
}

bool key_is_of_deployment(struct bytes key)
{
    return key_is_among_reports(key) ||
           matches(key, ROOT "*/releases", FNM_LEADING_DIR) ||
           matches(key, ROOT "*/messages", FNM_LEADING_DIR) ||
           matches(key, ROOT "*/stable", FNM_LEADING_DIR) ||
           matches(key, ROOT "*/attempt", FNM_LEADING_DIR) ||
           matches(key, ROOT "*/trial", FNM_LEADING_DIR);
}

struct bytes key_stable_service(struct bytes key)
{
    if (!matches(key, ROOT "*/stable", 0)) {
        return BYTES_NONE;
    }
    key.size -= strlen("/stable");
    return bytes_after(key, strlen(ROOT));
}
