#include "cmd/local/mount_options.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/text.h"

#define CACHE_MAX_DEFAULT (UINT64_C(256) << 20)

enum status mount_options_parse(const char *text, struct mount_options *ret,
                                struct fs_options *ret_fs, struct fault *reterr)
{
    *ret = (struct mount_options){0};
    buf_puts(&ret->text, text);
    ret_fs->cache_max = CACHE_MAX_DEFAULT;
    const enum status st =
        fs_options_parse(buf_text(&ret->text), ret_fs, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (ret_fs->no_open_at.size > 0) {
        return fault_set(reterr, ST_INVALID,
                         "the mount option noopen takes no value with 'keelfs "
                         "mount': write noopen instead of noopen=DIR");
    }
    if (ret_fs->cache_dir.size == 0) {
        return ST_OK;
    }
    ret->cache_dir =
        strndup((const char *)ret_fs->cache_dir.data, ret_fs->cache_dir.size);
    return fs_reads_without_quorum(ret_fs)
               ? ST_OK
               : fault_set(reterr, ST_INVALID,
                           "mount option cache_dir cannot be combined with "
                           "consistency=linearizable: use "
                           "consistency=available or serializable");
}

void mount_options_fini(struct mount_options *o)
{
    free(o->cache_dir);
    buf_fini(&o->text);
}
