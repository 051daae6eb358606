/* The stored form of a ledger. README.md describes it. */
#ifndef CMD_SHARE_RULES_LEDGER_CODEC_H
#define CMD_SHARE_RULES_LEDGER_CODEC_H

#include "cmd/share/rules/ledger.h"
#include "lib/base/arena.h"

void ledger_encode(const struct ledger *l, struct buf *to);
/* Fills a ledger that has no paths. If it has roots, it gets only the records
 * of those; otherwise it gets the stored roots, in `arena`. Returns false, and
 * changes nothing, if the data is damaged. */
bool ledger_decode(struct bytes data, struct arena *arena, struct ledger *l);

/* Every stored file of a share ends with a checksum. ledger_unseal() returns
 * false if that is wrong, and otherwise cuts it off. */
void ledger_seal(struct buf *data);
bool ledger_unseal(struct bytes *data);

#endif
