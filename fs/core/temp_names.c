#include "fs/core/temp_names.h"

#include <fnmatch.h>

#include "fs/core/path.h"

/* docs/reference/MOUNT-OPTIONS.md has the same list. */
/* Editors' backups; many other programs. */
static const char defaults[] =
    "*~:*.tmp:"
    ".*.sw?:.*.swpx:4913:"            /* vim; nano's lock file */
    ".#*:#*#:tmp??????:"              /* emacs */
    "sed??????:XX??????:.*.??????:"   /* sed, perl, rsync */
    "tmp????????:tmp????????.*:"      /* Python */
    "tmp.??????????:"                 /* mktemp */
    ".ansible_tmp*:.goutputstream-*:" /* Ansible, GNOME */
    "*___jb_???___";                  /* JetBrains */

static void add(struct buf *to, struct bytes list)
{
    for (size_t i = 0; i < list.size; i++) {
        buf_append_byte(to, list.data[i] == ':' ? 0 : list.data[i]);
    }
    buf_append_byte(to, 0);
}

void fs_temp_names_init(struct fs *fs)
{
    const struct bytes list = fs->options.temp_names;
    const bool adds = bytes_starts_with(list, bytes_of("+"));
    if (!fs->options.plain_keys) {
        return;
    }
    if (adds) {
        add(&fs->temp_names, bytes_of(defaults));
    }
    add(&fs->temp_names, bytes_after(list, adds ? 1 : 0));
}

bool fs_is_temp_name(const struct fs *fs, struct bytes key)
{
    char name[FS_NAME_MAX + 1];
    if (fs->temp_names.size == 0 || key.size == 0 ||
        bytes_starts_with(key, FS_RESERVED)) {
        return false;
    }
    const uint8_t *slash = memrchr(key.data, '/', key.size);
    const struct bytes last =
        bytes_after(key, slash == NULL ? 0 : (size_t)(slash - key.data) + 1);
    if (last.size == 0 || last.size > FS_NAME_MAX ||
        memchr(last.data, 0, last.size) != NULL) {
        return false;
    }
    memcpy(name, last.data, last.size);
    name[last.size] = 0;
    const char *all = (const char *)fs->temp_names.data;
    for (size_t at = 0; at < fs->temp_names.size; at += strlen(all + at) + 1) {
        if (fnmatch(all + at, name, 0) == 0) {
            return true;
        }
    }
    return false;
}
