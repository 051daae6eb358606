#include "cmd/share/rules/ignore.h"

#include <fnmatch.h>

#include "cmd/common/editor_files.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

/* Each scan tests every name, and fnmatch() is slow. So it gets only the names
 * that have the pattern's first literal character and the one after it. */
static bool matches_scratch(const char *pattern, const char *name)
{
    const bool is_suffix = pattern[0] == '*';
    const char *start = pattern + is_suffix;
    for (const char *c = name; c[0] != '\0' && (is_suffix || c == name); c++) {
        if (c[0] == start[0] && c[1] == start[1]) {
            return fnmatch(pattern, name, 0) == 0;
        }
    }
    return false;
}

bool ignore_is_scratch(const char *name)
{
    /* Each begins with two literal characters, or with `*` and two. */
    static const char *const patterns[] = {
        /* vim tests whether it can create a file with the name 4913. */
        ".git", "4913", ".ansible_tmp*",
        /* What package managers leave behind. */
        "*.dpkg-*", "*.ucf-*", "*.rpmnew", "*.rpmsave", "*.rpmorig",
        "*.rpmmoved", "*.pacnew", "*.pacorig", "*.pacsave", "*.pacsave.[0-9]*",
        "*.apk-new", "._cfg[0-9][0-9][0-9][0-9]_*"};
    bool is_scratch = editor_files_match(name);
    for (size_t i = 0; i < count_of(patterns) && !is_scratch; i++) {
        is_scratch = matches_scratch(patterns[i], name);
    }
    return is_scratch;
}

bool ignore_is_reserved(const char *name)
{
    return (name[0] == '.' || name[0] == '%') &&
           fnmatch("@(.keelfs|%|%[=+]*|%value|%new|%2E|%2E%2E|%root)", name,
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
