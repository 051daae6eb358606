/* Notices that the files which a share sees are not the ones that it follows.
 * This module does no I/O.
 *
 * A root's *identity* names its directory on the disk. Below a root, it only
 * says whether the path is a mount point. A path is *displaced* while a scan
 * finds another identity for it, or for a directory above it, than the ledger
 * has. For example, /etc/nginx shows the package's files once the disk that was
 * mounted there is gone. They are nobody's edit, so the share loses track. The
 * ledger learns nothing from them, and is still right when the disk returns. */
#ifndef CMD_SHARE_RULES_IDENTITY_H
#define CMD_SHARE_RULES_IDENTITY_H

#include "cmd/share/rules/ledger.h"

/* After a scan, and before own_writes_hide(), marks the displaced paths. */
void identities_compare(struct ledger *l);
/* After own_writes_hide(), follows each new identity under which nothing could
 * be taken for an edit, as in an exact copy of the directory. */
void identities_adopt_harmless(struct ledger *l);
/* Follows whatever the last scan has found, because a command says so. */
void identities_adopt_all(struct ledger *l);

#endif
