#include "cmd/share/rules/ignore.h"

#include <fnmatch.h>

#include "cmd/common/editor_files.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

bool ignore_is_scratch(const char *name)
{
    static const char *const patterns[] = {
        /* vim tests whether it can create a file with the name 4913. */
        ".git", "4913", ".ansible_tmp*",
        /* What package managers leave behind. */
        "*.dpkg-*", "*.ucf-*", "*.rpmnew", "*.rpmsave", "*.rpmorig",
        "*.rpmmoved", "*.pacnew", "*.pacorig", "*.pacsave", "*.pacsave.[0-9]*",
        "*.apk-new", "._cfg[0-9][0-9][0-9][0-9]_*"};
    bool is_scratch = editor_files_match(name);
    for (size_t i = 0; i < count_of(patterns) && !is_scratch; i++) {
        is_scratch = fnmatch(patterns[i], name, 0) == 0;
    }
    return is_scratch;
}

bool ignore_is_reserved(const char *name)
{
    return fnmatch("@(.keelfs|%|%[=+]*|%value|%new|%2E|%2E%2E|%root)", name,
                   FNM_EXTMATCH) == 0;
}

bool ignore_matches(const struct ledger *l, const char *key)
{
    const char *slash = strrchr(key, '/');
    scoped_buf path = {0};
    bool is_ignored = false;
    if (slash == NULL) {
        return false;
    }
    registry_each (pattern, &l->ignore) {
        if (pattern[0] == '/' && path.size == 0) {
            ledger_put_path(l, key, false, &path);
        }
        is_ignored |= pattern[0] == '/'
                          ? fnmatch(pattern, buf_text(&path), 0) == 0
                          : fnmatch(pattern, slash + 1, 0) == 0 ||
                                fnmatch(pattern, key_rest(key), 0) == 0;
    }
    return is_ignored;
}
