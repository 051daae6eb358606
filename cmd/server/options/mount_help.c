#include "cmd/server/options/mount_help.h"

#include "cmd/flags/help_text.h"
#include "fs/option_table.h"

#define OPTION_COLUMN 24

void help_mount_options(FILE *to)
{
    (void)fputs("\nMount options:\n", to);
    for (size_t i = 0; i < fs_option_count; i++) {
        help_entry(to, fs_option_table[i].usage, OPTION_COLUMN,
                   fs_option_table[i].help);
    }
}
