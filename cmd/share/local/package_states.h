/* What dpkg's database says about the packages that can change a share's files.
 */
#ifndef CMD_SHARE_LOCAL_PACKAGE_STATES_H
#define CMD_SHARE_LOCAL_PACKAGE_STATES_H

#include "cmd/share/rules/ledger.h"

/* A package is an *owner* if it has a file or directory in a root, also through
 * ucf, or if it has one of the service's units. A *dependent* depends on an
 * owner, as postgresql-17 does on postgresql-common. */
struct package_states {
    /* These hashes change as soon as dpkg begins to work on such a package.
     * They are 0 if the database cannot be read. */
    uint64_t owners, dependents;
    bool is_unfinished; /* one of them is only half installed or removed */
    /* The owners' conffiles in the roots, as "PATH MD5 [FLAG...]" with a NUL.
     */
    struct buf conffiles;
};

/* `units` are the service's, as in its settings. The caller frees `conffiles`.
 */
struct package_states package_states_read(const struct ledger *l,
                                          const char *units);

#endif
