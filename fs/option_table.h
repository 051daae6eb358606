/* The mount options. The parser, its errors, the help and the manual all come
 * from this table. */
#ifndef FS_OPTION_TABLE_H
#define FS_OPTION_TABLE_H

#include "fs/fs.h"

/* An option as the user gave it. */
struct fs_setting {
    struct fs_options *options;
    void *field;        /* the option's field in *options */
    const char *text;   /* the value, or NULL; valid only during the call */
    struct bytes value; /* the same, in the caller's list of options */
    size_t choice;      /* the value's index among the usage's alternatives */
};

struct fs_option {
    /* "name", "name=VALUE", "name[=VALUE]" or "name=one|other". The parser
     * refuses a setting that does not have this form. */
    const char *usage;
    bool (*set)(const struct fs_setting *s); /* false if the value is invalid */
    size_t field;       /* an offset, for a function that options share */
    const char *values; /* what VALUE may be */
    enum { FS_OPTION_ANY_MOUNT, FS_OPTION_REMOTE_MOUNT } scope;
    const char *help;
};

extern const struct fs_option fs_option_table[];
extern const size_t fs_option_count;

#endif
