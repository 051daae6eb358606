/* Checks, before a restore, that no member of the old cluster is still running.
 * The check blocks. */
#ifndef ADMIN_RESTORE_OLD_MEMBERS_H
#define ADMIN_RESTORE_OLD_MEMBERS_H

#include "lib/base/fault.h"
#include "lib/base/must.h"

/* Tries to connect to the peer URLs, to their enrollment ports, and to the
 * members listed in `pki_dir`. Returns ST_BUSY if any connection is accepted.
 * No data is sent, so the check also finds a member that hangs or now has
 * another CA. */
enum status old_members_check(const char *peer_urls, const char *pki_dir,
                              struct fault *reterr) MUST_USE;

#endif
