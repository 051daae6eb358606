/* What a share learns from the other shares of its machine. A path is in only
 * one of them, but several services may read it, as nginx and Dovecot read one
 * certificate. Everything here comes from the shares' stored ledgers. */
#ifndef CMD_SHARE_LOCAL_NEIGHBORS_H
#define CMD_SHARE_LOCAL_NEIGHBORS_H

#include "cmd/share/settings.h"

/* The hashes cover only versions that have passed in their own share. */
struct neighbors {
    uint64_t read;  /* a hash of the files below the paths in READS */
    uint64_t named; /* a hash of the files that a text names; 0 if none is */
    struct buf unshared; /* the paths in READS that no share has */
};

/* `text` is the output of a check, or "". After a failure, *ret is useless, but
 * must be released too. */
enum status neighbors_read(const struct share_settings *s, const char *text,
                           struct neighbors *ret,
                           struct fault *reterr) MUST_USE;
void neighbors_fini(struct neighbors *n);

/* Changes whenever the other shares would read something else in this ledger.
 */
uint64_t neighbors_stamp(const struct ledger *l);
/* Has all running shares but this one read the ledgers again. */
void neighbors_wake(const char *name);

#endif
