/* The cluster's setting of how mounts store the owners of files. The store only
 * keeps it, in a named record that is not empty if they are stored by name. */
#ifndef STORE_OWNERS_H
#define STORE_OWNERS_H

#include "store/store.h"

#define STORE_OWNERS_RECORD "owners"
/* Only the command that changes the setting needs this format. */
#define STORE_OWNERS_FORMAT 9

static inline bool store_has_owners_by_name(const struct store *s)
{
    return store_record(s, STORE_OWNERS_RECORD).size > 0;
}

void store_encode_owners(const struct store_stamp *stamp, bool by_name,
                         struct buf *to);

#endif
