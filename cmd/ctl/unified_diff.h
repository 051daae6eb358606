/* Prints the difference between two versions of a file, as a unified diff with
 * git's extended headers, which patch(1) applies. A change that a patch cannot
 * express, such as that of an owner, is a line that begins with "# ". */
#ifndef CMD_CTL_UNIFIED_DIFF_H
#define CMD_CTL_UNIFIED_DIFF_H

#include <sys/stat.h>

#include "lib/base/bytes.h"

struct diff_file {
    struct bytes name;
    char label[32];        /* follows the name, such as "revision 7" */
    mode_t mode;           /* the type and the permissions */
    struct bytes owner;    /* USER:GROUP; empty if unknown */
    struct bytes xattrs;   /* only compared */
    struct bytes contents; /* of a symbolic link: its target */
    bool is_binary;        /* the contents are compared, but not printed */
    bool is_secret;        /* likewise */
};

/* Either version may be NULL, if the file did not exist. Prints nothing if the
 * two are equal. */
void diff_print(const struct diff_file *old, const struct diff_file *new);

#endif
