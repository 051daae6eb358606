/* Checks that a cluster is gone before it is restored. Blocks. */
#ifndef CMD_SERVER_ENROLL_OLD_MEMBERS_H
#define CMD_SERVER_ENROLL_OLD_MEMBERS_H

#include "lib/base/fault.h"
#include "lib/base/must.h"

/* Returns ST_BUSY if a connection is accepted at one of the peer URLs, at
 * their enrollment ports, or by a member that `pki_dir` lists. Nothing is sent,
 * so the check also finds a member that hangs or has another CA by now. */
enum status old_members_check(const char *peer_urls, const char *pki_dir,
                              struct fault *reterr) MUST_USE;

#endif
