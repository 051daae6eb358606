/* The options of `keelfs mount -o`: the filesystem's, and those of its cache.
 */
#ifndef CMD_LOCAL_MOUNT_OPTIONS_H
#define CMD_LOCAL_MOUNT_OPTIONS_H

#include "fs/fs.h"

struct mount_options {
    char *cache_dir; /* NULL if not set */
    struct buf text; /* the strings of struct fs_options point into it */
};

/* Parses the text. *ret_fs must already hold the defaults. *ret needs
 * mount_options_fini() even after an error. */
enum status mount_options_parse(const char *text, struct mount_options *ret,
                                struct fs_options *ret_fs,
                                struct fault *reterr) MUST_USE;
void mount_options_fini(struct mount_options *o);

#endif
