
#include "cmd/local/mount_options.h"

#include "lib/base/size.h"

#include <stdlib.h>
#include <string.h>

#define CACHE_MAX_DEFAULT (UINT64_C(256) << 20)
#define CACHE_MAX_LIMIT   (UINT64_C(64) << 30)

/* Returns 0 if the size is invalid. */
static uint64_t size_of(const char *text)
{
    int64_t size;
    return size_parse(text, &size) && (uint64_t)size <= CACHE_MAX_LIMIT
               ? (uint64_t)size
               : 0;
}

enum status mount_options_parse(const char *text, struct mount_options *ret,
                                struct fs_options *ret_fs, struct fault *reterr)
{
    char *copy = strdup(text), *rest = copy;
    const char *option;
    bool has_consistency = false;
    *ret = (struct mount_options){.cache_max = CACHE_MAX_DEFAULT};
    while ((option = strsep(&rest, ",")) != NULL) {
        if (strncmp(option, "cache_dir=", 10) == 0) {
            free(ret->cache_dir);
            ret->cache_dir = strdup(option + 10);
        } else if (strncmp(option, "cache_max=", 10) == 0) {
            ret->cache_max = size_of(option + 10);
        } else {
            has_consistency |= strncmp(option, "consistency=", 12) == 0;
            buf_append(&ret->others, bytes_of(option));
            buf_append_byte(&ret->others, ',');
        }
    }
    free(copy);
    buf_append_byte(&ret->others, 0);
    const enum status st =
        fs_options_parse((const char *)ret->others.data, ret_fs, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (ret_fs->no_open_at.size > 0) {
        return fault_set(reterr, ST_INVALID,
                         "the mount option noopen takes no value with 'keelfs "
                         "mount': write noopen instead of noopen=DIR");
    }
    if (ret->cache_max == 0) {
        return fault_set(reterr, ST_INVALID,
                         "the mount option cache_max has an invalid value: "
                         "give a size of at most 64G, such as cache_max=256M");
    }
    if (ret->cache_dir == NULL) {
        return ST_OK;
    }
    ret_fs->available |= !has_consistency && !ret_fs->no_open;
    if (ret->cache_dir[0] == '\0') {
        return fault_set(reterr, ST_INVALID,
                         "bad mount option cache_dir=: give a directory");
    }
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
    buf_fini(&o->others);
}
