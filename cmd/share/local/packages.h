/* Tells a package's changes from edits.
 *
 * dpkg runs a hook before and after its work. Each scans the files of every
 * share by itself, so that it needs neither the share's process nor the mount.
 * Watching dpkg's lock alone would take an edit just before `apt install` for
 * the package's work. The hooks leave notes among the share's records.
 *
 * Somebody may revoke a key while dpkg runs. So a change counts as a package's
 * only if dpkg has worked on one that owns files there (package_states.h). */
#ifndef CMD_SHARE_LOCAL_PACKAGES_H
#define CMD_SHARE_LOCAL_PACKAGES_H

#include <sys/types.h>

#include "cmd/share/local/records.h"

/* These two do nothing on a machine without dpkg. The hooks stay while another
 * share needs them. */
void packages_add_hooks(void);
void packages_remove_hooks(void);

/* The hooks. `dpkg` is that program's process. */
void packages_before(const char *share, pid_t dpkg);
void packages_after(const char *share, pid_t dpkg);

/* Whether the package manager is at work. */
bool packages_are_changing(const struct records *r, const char *share);
/* Whether that work concerns the share so far. If not, the share continues. */
bool packages_interfere(const struct records *r, const char *share);
/* Whether a scan that has just ended may have seen a package's change that the
 * ledger does not know as such. */
bool packages_have_interfered(const struct records *r, const char *share);
/* Enters the notes into the ledger, saves it, and removes them. */
enum status packages_take_notes(struct records *r, struct ledger *l,
                                struct fault *reterr) MUST_USE;

#endif
