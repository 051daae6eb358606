#include "lib/base/capacity.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "lib/base/text.h"

#define OWN_DESCRIPTORS 512

static uint64_t lower(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Returns UINT64_MAX if the file is missing or says "max". */
static uint64_t read_limit(const char *root, const char *group,
                           const char *name)
{
    char path[PATH_MAX], text[32] = "";
    uint64_t limit;
    const int size = snprintf(path, sizeof path, "%s%s/%s", root, group, name);
    FILE *f = (size_t)size < sizeof path ? fopen(path, "re") : NULL;
    if (f != NULL) {
        (void)!fgets(text, sizeof text, f);
        (void)fclose(f);
    }
    text[strcspn(text, "\n")] = '\0';
    return text_number(bytes_of(text), 10, UINT64_MAX, &limit) ? limit
                                                               : UINT64_MAX;
}

/* The limits of a cgroup's ancestors apply too. A container may have its own
 * cgroup mounted as the root, so some directories can be missing. */
static uint64_t lowest_limit(const char *root, char *group)
{
    static const char *const names[] = {"memory.max", "memory.high",
                                        "memory.limit_in_bytes"};
    uint64_t limit = UINT64_MAX;
    for (;;) {
        for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
            limit = lower(limit, read_limit(root, group, names[i]));
        }
        char *slash = strrchr(group, '/');
        if (slash == NULL) {
            return limit;
        }
        *slash = '\0';
    }
}

/* A line is "ID:CONTROLLERS:PATH". Version 2 names no controllers. */
uint64_t capacity_cgroup_bytes(const char *membership, const char *root)
{
    char line[PATH_MAX], mount[PATH_MAX];
    uint64_t limit = UINT64_MAX;
    FILE *f = fopen(membership, "re");
    while (f != NULL && fgets(line, sizeof line, f) != NULL) {
        char *rest = line;
        line[strcspn(line, "\n")] = '\0';
        (void)strsep(&rest, ":");
        const char *controllers = strsep(&rest, ":");
        if (rest != NULL &&
            (controllers[0] == '\0' || strstr(controllers, "memory") != NULL)) {
            (void)snprintf(mount, sizeof mount, "%s/%s", root, controllers);
            limit = lower(limit, lowest_limit(mount, rest));
        }
    }
    if (f != NULL) {
        (void)fclose(f);
    }
    return limit;
}

uint64_t capacity_memory_bytes(void)
{
    return lower((uint64_t)sysconf(_SC_PHYS_PAGES) *
                     (uint64_t)sysconf(_SC_PAGESIZE),
                 capacity_cgroup_bytes("/proc/self/cgroup", "/sys/fs/cgroup"));
}

uint64_t capacity_descriptors(void)
{
    struct rlimit files;
    return getrlimit(RLIMIT_NOFILE, &files) == 0
               ? files.rlim_cur - lower(files.rlim_cur / 2, OWN_DESCRIPTORS)
               : UINT64_MAX;
}
