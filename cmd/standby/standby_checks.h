/* The checkpoint of a standby, and the checks that keep `make-mirror` from
 * writing to a promoted standby or copying from a restored source. A failed
 * check ends the process. README.md has the protocol.
 *
 * Before standby_begin(), as in a mirror without --standby, standby_commit()
 * sends a plain transaction, and the functions that write do nothing. */
#ifndef CMD_STANDBY_STANDBY_CHECKS_H
#define CMD_STANDBY_STANDBY_CHECKS_H

#include "cmd/standby/sites.h"

/* Takes over the destination's checkpoint, or creates one if the destination's
 * prefix is empty. */
void standby_begin(const struct args *a);
bool standby_is_on(void);
/* Returns the revision up to which the standby has all changes. */
int64_t standby_revision(void);

/* Whether the standby must be compared with the source before it can follow. */
bool standby_must_compare(void);
void standby_set_must_compare(bool must_compare);

/* Waits for the source, and checks that it has the history that was copied.
 * Call it after every new connection to the source. */
void standby_verify_source(void);
/* Checks the same from the keys themselves, for a source whose history is
 * compacted. Returns false if the source cannot be read to the end. */
bool standby_verify_keys(void);
/* Call it about once a second, between revisions. It measures the lag, checks
 * for a promotion, and keeps the checkpoint recent. It prints a report when the
 * standby has first caught up. */
void standby_tick(void);
/* Prints the standby's state, revision and lag. */
void standby_report(void);

/* Notes that changes up to this revision of the source are about to be sent. */
void standby_start(int64_t revision);
/* Notes a put of the source, by which its history can be recognized. */
void standby_witness(const struct kv_item *item);
/* Notes that all changes up to this revision are committed, or will be with the
 * next transaction that is `final`. */
void standby_reach(int64_t revision);

/* Adds a comparison to a TxnRequest: only the mirror has changed the key. */
void standby_guard(struct buf *txn, struct bytes key);
/* Adds the checkpoint to a TxnRequest, and commits it at the destination.
 * Returns NULL, or the reason why the destination refused the request. */
const char *standby_commit(struct buf *txn, bool is_final);

#endif
