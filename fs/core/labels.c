/* SELinux's mount options, which both ways of mounting pass to the kernel. */

#include "fs/fs.h"

const char *const fs_label_names[FS_LABELS] = {"context", "fscontext",
                                               "defcontext", "rootcontext"};

const char *fs_options_advice(const struct fs_options *o)
{
    for (size_t i = 0; i < FS_LABELS; i++) {
        if (o->labels[i].size > 0) {
            return " (the context options need SELinux, with a policy that "
                   "knows the context)";
        }
    }
    return "";
}
