#include "cmd/local/dpkg.h"

#include "cmd/common/child.h"
#include "cmd/local/units.h"
#include "lib/base/file.h"

#define PACKAGE_FORMAT                                                         \
    "${db:Status-Status}\t${Package}\t${source:Package}\t"                     \
    "${Pre-Depends},${Depends}\n"

/* dpkg-query fails if one of its patterns has no match. */
static char *query(struct arena *arena, const char *const *words)
{
    scoped_buf output = {0};
    (void)child_capture(words, &output);
    return arena_text(arena, buf_bytes(&output));
}

/* A removed package keeps its files in /etc. */
static void read_packages(struct arena *arena, struct dpkg *d)
{
    size_t capacity = 0;
    char *rest = query(
        arena, (const char *[]){"dpkg-query", "-Wf", PACKAGE_FORMAT, NULL});
    for (char *line; (line = strsep(&rest, "\n")) != NULL;) {
        const char *status = strsep(&line, "\t");
        const char *name = strsep(&line, "\t");
        const char *source = strsep(&line, "\t");
        if (line != NULL && strcmp(status, "config-files") != 0 &&
            strcmp(status, "not-installed") != 0) {
            d->packages = arena_grow(arena, d->packages, d->packages_count,
                                     &capacity, sizeof *d->packages);
            d->packages[d->packages_count++] =
                (struct dpkg_package){name, source, line};
        }
    }
}

/* Each line has packages, separated by commas, and then a path. */
static void add_files(struct arena *arena, char *rest, struct dpkg *d,
                      size_t *capacity)
{
    for (char *line; (line = strsep(&rest, "\n")) != NULL;) {
        char *path = strstr(line, " /");
        if (path == NULL || strstr(line, "diversion ") != NULL) {
            continue;
        }
        *path++ = '\0';
        for (char *name; (name = strsep(&line, ",")) != NULL;) {
            name += strspn(name, " ");
            name[strcspn(name, ": \t")] = '\0';
            d->files = arena_grow(arena, d->files, d->files_count, capacity,
                                  sizeof *d->files);
            d->files[d->files_count++] = (struct dpkg_file){name, path};
        }
    }
}

struct dpkg dpkg_read(struct arena *arena)
{
    struct dpkg d = {0};
    scoped_buf ucf = {0};
    size_t capacity = 0;
    read_packages(arena, &d);
    add_files(
        arena,
        query(arena,
              (const char *[]){"env", "LC_ALL=C", "dpkg-query", "-S", "/etc/*",
                               "*/systemd/system/*.service", NULL}),
        &d, &capacity);
    if (file_read("/var/lib/ucf", "registry", &ucf, NULL) == ST_OK) {
        add_files(arena, arena_text(arena, buf_bytes(&ucf)), &d, &capacity);
    }
    return d;
}

const struct dpkg_package *dpkg_find(const struct dpkg *d, const char *name)
{
    for (size_t i = 0; i < d->packages_count; i++) {
        if (strcmp(d->packages[i].name, name) == 0) {
            return &d->packages[i];
        }
    }
    return NULL;
}

/* The field has entries such as "a (>= 1) | b:any, c". */
static bool depends_on(const struct dpkg_package *p, const char *name)
{
    const size_t size = strlen(name);
    for (const char *at = p->depends; *at != '\0'; at += strcspn(at, ",|")) {
        at += strspn(at, ",| ");
        if (strcspn(at, ",| :") == size && strncmp(at, name, size) == 0) {
            return true;
        }
    }
    return false;
}

/* Whether one of the packages that are listed depends on this one. */
static bool is_needed(const struct dpkg *d, const struct buf *packages,
                      const char *name)
{
    registry_each (listed, packages) {
        if (depends_on(dpkg_find(d, listed), name)) {
            return true;
        }
    }
    return false;
}

void dpkg_add_family(const struct dpkg *d, const char *name, struct buf *to)
{
    const struct dpkg_package *first = dpkg_find(d, name);
    const char *source = first != NULL ? first->source : name;
    if (first != NULL) {
        unit_list_add(to, name);
    }
    for (size_t size = SIZE_MAX; size != to->size;) {
        size = to->size;
        for (size_t i = 0; i < d->packages_count; i++) {
            const struct dpkg_package *p = &d->packages[i];
            if (strcmp(p->source, source) == 0 &&
                (first == NULL || is_needed(d, to, p->name))) {
                unit_list_add(to, p->name);
            }
        }
    }
}

enum dpkg_owner dpkg_owner_of(const struct dpkg *d, const char *path,
                              const struct buf *our_packages)
{
    unsigned owner = DPKG_NOBODY;
    dpkg_each_file (f, d) {
        if (strcmp(f->path, path) == 0) {
            owner |= unit_list_has(our_packages, f->package) ? DPKG_OURS
                                                             : DPKG_OTHERS;
        }
    }
    return (enum dpkg_owner)owner;
}
