/* Binds a share's source on its directory, and makes the first copy. No link is
 * followed that another user could have placed (lib/base/safe_path.h). */
#ifndef CMD_SHARE_BINDING_H
#define CMD_SHARE_BINDING_H

#include <limits.h>

#include "cmd/share/owners.h"
#include "cmd/share/settings.h"
#include "lib/base/fault.h"

/* Resolves the links in the path of a service's directory, which may be
 * missing. Unless its last name is a link, a mount on it is not accessed. */
enum status binding_resolve(const char *directory, char ret[PATH_MAX],
                            struct fault *reterr) MUST_USE;

/* The next functions need settings whose directory is resolved. */

enum source_state {
    SOURCE_PRESENT,
    SOURCE_MISSING,    /* the mount works, and does not have it */
    SOURCE_UNAVAILABLE /* the mount does not work */
};
/* Fails if the source cannot be used even with a working mount. */
enum status binding_find_source(const struct share_settings *s,
                                enum source_state *ret,
                                struct fault *reterr) MUST_USE;
/* Whether the source is a mount point, as on a machine that is confined to it.
 * Such a source exists even before the first copy. */
bool binding_is_root(const struct share_settings *s);
/* Copies the directory to the missing or empty source. If another machine is
 * faster, the result is ST_EXISTS. */
enum status binding_seed(const struct share_settings *s,
                         enum share_owners owners,
                         struct fault *reterr) MUST_USE;
/* Removes what binding_seed() has created. */
void binding_unseed(const struct share_settings *s);

bool binding_is_bound(const struct share_settings *s);
enum status binding_bind(const struct share_settings *s,
                         struct fault *reterr) MUST_USE;
/* Does not access the mount, which may be dead or waiting for a process. */
enum status binding_unbind(const char *directory,
                           struct fault *reterr) MUST_USE;

bool binding_is_enabled(const struct share_settings *s);
/* Once an enabled share has been bound, its local files are out of date, and
 * must not replace a missing source. The record of that is one more link to the
 * unit, so `systemctl disable` removes it with the others. */
bool binding_is_recorded(const struct share_settings *s);
/* Also takes the share off the list of those that `keelfs leave` has disabled.
 */
enum status binding_record(const struct share_settings *s,
                           struct fault *reterr) MUST_USE;

#endif
