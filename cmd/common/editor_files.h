/* The files that editors leave beside the ones that they edit, which are no
 * part of a release or a share. Other lists differ for these reasons:
 *
 * - With keys=plain, no temporary file may get a key, so fs/core/temp_names.c
 *   also has those of other programs.
 * - cmd/history/changeset.c and the web page hide a match from the history, so
 *   they leave out backups, and names such as .a.swf that may be real files.
 * - A template of `keelfs render` skips all hidden names, and backups. */
#ifndef CMD_COMMON_EDITOR_FILES_H
#define CMD_COMMON_EDITOR_FILES_H

#include <fnmatch.h>
#include <string.h>

/* Whether the name is that of a swap, lock, autosave or backup file. */
static inline bool editor_files_match(const char *name)
{
    const bool may_match =
        name[0] == '.' || name[0] == '#' || strchr(name, '~') != NULL;
    return may_match && fnmatch("@(.*.sw[a-px]|.*.swpx|.#*|#*#|*~)", name,
                                FNM_EXTMATCH) == 0;
}

#endif
