/* What dpkg knows about the installed packages' units and their files in /etc.
 * Without dpkg, there are no packages. Lists are as in units.h. */
#ifndef CMD_LOCAL_DPKG_H
#define CMD_LOCAL_DPKG_H

#include "lib/base/arena.h"
#include "lib/base/buf.h"

struct dpkg_package {
    const char *name, *source, *depends;
};

/* A directory has a row for each package that contains it. */
struct dpkg_file {
    const char *package, *path;
};

/* Everything belongs to the arena. */
struct dpkg {
    struct dpkg_package *packages;
    struct dpkg_file *files; /* including those that ucf manages */
    size_t packages_count, files_count;
};

#define dpkg_each_file(f, d)                                                   \
    for (const struct dpkg_file *(f) = (d)->files;                             \
         (f) != NULL && (f) < (d)->files + (d)->files_count; (f)++)

struct dpkg dpkg_read(struct arena *arena);
/* Returns NULL unless the package is installed. */
const struct dpkg_package *dpkg_find(const struct dpkg *d, const char *name);
/* Adds an installed package, and those of the same source that it depends on.
 * For the name of a source package, it adds all of its packages. */
void dpkg_add_family(const struct dpkg *d, const char *name, struct buf *to);

enum dpkg_owner { DPKG_NOBODY, DPKG_OURS, DPKG_OTHERS, DPKG_BOTH };
enum dpkg_owner dpkg_owner_of(const struct dpkg *d, const char *path,
                              const struct buf *our_packages);

#endif
