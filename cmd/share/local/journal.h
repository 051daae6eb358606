/* Makes an installation of shared files atomic for a service that starts after
 * a crash. The journal lists the steps, and exists exactly while they are to be
 * taken back. */
#ifndef CMD_SHARE_LOCAL_JOURNAL_H
#define CMD_SHARE_LOCAL_JOURNAL_H

#include "cmd/share/local/records.h"

enum status journal_install(struct records *r, const struct side *local,
                            struct steps *steps, struct fault *reterr) MUST_USE;
enum status journal_commit(struct records *r, struct fault *reterr) MUST_USE;
bool journal_exists(const struct records *r);
/* Takes back an unfinished installation. If another process is making it, this
 * waits for its end. */
enum status journal_take_back(struct records *r, struct fault *reterr) MUST_USE;

#endif
