/* A key's owner, as `diff` and `log` print it. */
#ifndef CMD_HISTORY_OWNER_TEXT_H
#define CMD_HISTORY_OWNER_TEXT_H

#include "lib/kv/attr_record.h"

/* Appends "USER:GROUP", or nothing if the record has neither. A name ID becomes
 * its name if this machine has that account. */
void owner_text_put(struct buf *to, const struct fs_record *r);

#endif
