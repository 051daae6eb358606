#include "lib/base/mount_table.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>

#include "lib/base/must.h"
#include "lib/base/text.h"

/* Decodes mountinfo's octal escapes, such as \040 for a space. */
static void unescape(const char *from, char to[PATH_MAX])
{
    size_t size = 0;
    for (uint64_t c; *from != '\0' && size < PATH_MAX - 1; size++) {
        const bool is_escape =
            from[0] == '\\' && strnlen(from, 4) == 4 &&
            text_number((struct bytes){(const uint8_t *)from + 1, 3}, 8,
                        UINT8_MAX, &c);
        to[size] = (char)(is_escape ? c : (uint8_t)*from);
        from += is_escape ? 4 : 1;
    }
    to[size] = '\0';
}

/* A line of mountinfo begins "ID PARENT MAJOR:MINOR ROOT MOUNT-POINT". */
bool mount_table_find_keelfs(dev_t device, char ret_mount[PATH_MAX])
{
    char numbers[32], *line = NULL;
    size_t capacity = 0;
    bool found = false;
    FILE *f = fopen("/proc/self/mountinfo", "re");
    ret_mount[0] = '\0';
    if (f == NULL) {
        return false;
    }
    (void)snprintf(numbers, sizeof numbers, "%u:%u", major(device),
                   minor(device));
    while (ret_mount[0] == '\0' && getline(&line, &capacity, f) > 0) {
        const bool is_keelfs = strstr(line, " - fuse.keelfs ") != NULL;
        char *rest = line, *fields[5];
        for (size_t i = 0; i < count_of(fields); i++) {
            fields[i] = strsep(&rest, " ");
        }
        if (is_keelfs && rest != NULL && strcmp(fields[2], numbers) == 0) {
            found = true;
            if (strcmp(fields[3], "/") == 0) {
                unescape(fields[4], ret_mount);
            }
        }
    }
    free(line);
    (void)fclose(f);
    return found;
}
