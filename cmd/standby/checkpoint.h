/* Reads, writes and prints a standby's checkpoint (lib/proto/standby.proto),
 * which is a key at SITE_DESTINATION. */
#ifndef CMD_STANDBY_CHECKPOINT_H
#define CMD_STANDBY_CHECKPOINT_H

#include "cmd/standby/sites.h"
#include "lib/proto/standby.pb-c.h"

struct checkpoint {
    Keelfspb__StandbyCheckpoint *value; /* NULL: none; else site_free() it */
    int64_t mod_revision;
    int64_t revision; /* the destination's, at the time of the read */
};
struct checkpoint checkpoint_read(void);
/* Like checkpoint_read(), but ends the process if there is none. */
struct checkpoint checkpoint_read_existing(void);

/* Adds a comparison of a key's mod revision to a TxnRequest. */
void checkpoint_compare(struct buf *txn, struct bytes key,
                        Etcdserverpb__Compare__CompareResult result,
                        int64_t mod_revision);
/* Adds to a TxnRequest a put of the checkpoint, and the comparison that it
 * still has this mod revision. */
void checkpoint_write(struct buf *txn, const Keelfspb__StandbyCheckpoint *c,
                      int64_t mod_revision);
/* Marks the standby as promoted. Unless `a` is NULL, prints its last state. */
void checkpoint_promote(const struct args *a);

void checkpoint_print(const struct args *a,
                      const Keelfspb__StandbyCheckpoint *c);

#endif
