#include "lib/base/mount_table.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "lib/base/must.h"
#include "lib/base/text.h"

/* Decodes the octal escapes, such as \040 for a space, in place. */
static const char *unescape(char *text)
{
    char *to = text;
    for (const char *from = text; *from != '\0';) {
        uint64_t c = 0;
        const bool is_escape =
            from[0] == '\\' && strnlen(from, 4) == 4 &&
            text_number((struct bytes){(const uint8_t *)from + 1, 3}, 8,
                        UINT8_MAX, &c);
        *to++ = (char)(is_escape ? c : (uint8_t)*from);
        from += is_escape ? 4 : 1;
    }
    *to = '\0';
    return text;
}

/* A line is "ID PARENT MAJOR:MINOR ROOT MOUNT-POINT OPTIONS... - TYPE ...". */
bool mount_entry_parse(char *line, struct mount_entry *ret)
{
    char *fields[6];
    uint64_t high, low;
    for (size_t i = 0; i < count_of(fields); i++) {
        fields[i] = strsep(&line, i == 2 ? ":" : " ");
    }
    const char *type = line != NULL ? strstr(line, " - ") : NULL;
    if (type == NULL ||
        !text_number(bytes_of(fields[0]), 10, UINT64_MAX, &ret->id) ||
        !text_number(bytes_of(fields[2]), 10, UINT32_MAX, &high) ||
        !text_number(bytes_of(fields[3]), 10, UINT32_MAX, &low)) {
        return false;
    }
    ret->device = makedev((unsigned)high, (unsigned)low);
    ret->root = unescape(fields[4]);
    ret->point = unescape(fields[5]);
    ret->is_keelfs =
        bytes_starts_with(bytes_of(type), bytes_of(" - fuse.keelfs "));
    return true;
}

struct table {
    FILE *file; /* NULL if the table cannot be read */
    char *line;
    size_t capacity;
};

static struct table table_open(void)
{
    return (struct table){.file = fopen("/proc/self/mountinfo", "re")};
}

static bool table_next(struct table *t, struct mount_entry *ret)
{
    while (t->file != NULL && getline(&t->line, &t->capacity, t->file) > 0) {
        if (mount_entry_parse(t->line, ret)) {
            return true;
        }
    }
    return false;
}

static void table_close(struct table *t)
{
    free(t->line);
    if (t->file != NULL) {
        (void)fclose(t->file);
    }
}

bool mount_table_has_keelfs(void)
{
    struct table t = table_open();
    struct mount_entry e;
    bool found = false;
    while (!found && table_next(&t, &e)) {
        found = e.is_keelfs;
    }
    table_close(&t);
    return found;
}

bool mount_table_find_path(const char *path, char ret_mount[PATH_MAX],
                           char ret_root[PATH_MAX])
{
    struct table t = table_open();
    struct mount_entry e;
    size_t longest = 0;
    bool is_keelfs = false;
    while (table_next(&t, &e)) {
        /* Of several mounts at one place, the last is the visible one. */
        const size_t size = strlen(e.point);
        if (size >= longest && strncmp(path, e.point, size) == 0 &&
            (path[size] == '/' || path[size] == '\0')) {
            longest = size;
            is_keelfs = e.is_keelfs;
            (void)snprintf(ret_mount, PATH_MAX, "%s", e.point);
            (void)snprintf(ret_root, PATH_MAX, "%s", e.root);
        }
    }
    table_close(&t);
    return is_keelfs;
}

bool mount_table_find_keelfs(dev_t device, char ret_mount[PATH_MAX])
{
    struct table t = table_open();
    struct mount_entry e;
    bool found = false;
    ret_mount[0] = '\0';
    while (ret_mount[0] == '\0' && table_next(&t, &e)) {
        if (e.is_keelfs && e.device == device) {
            found = true;
            (void)snprintf(ret_mount, PATH_MAX, "%s",
                           strcmp(e.root, "/") == 0 ? e.point : "");
        }
    }
    table_close(&t);
    return found;
}

bool mount_table_find_bind(const char *point, char ret_mount[PATH_MAX])
{
    struct table t = table_open();
    struct mount_entry e;
    dev_t device = 0; /* no filesystem has this number */
    bool found = false;
    while (table_next(&t, &e)) {
        if (strcmp(e.point, point) == 0) {
            device = e.is_keelfs ? e.device : 0;
        }
    }
    table_close(&t);
    t = table_open();
    while (!found && device != 0 && table_next(&t, &e)) {
        found = e.device == device && strcmp(e.point, point) != 0 &&
                snprintf(ret_mount, PATH_MAX, "%s", e.point) < PATH_MAX;
    }
    table_close(&t);
    return found;
}

bool mount_table_is_on_keelfs(const char *path, char ret_mount[PATH_MAX])
{
    struct stat s;
    return stat(path, &s) == 0 && mount_table_find_keelfs(s.st_dev, ret_mount);
}
