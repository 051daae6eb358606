/* The keys of standbys' checkpoints (lib/proto/standby.proto). */
#ifndef LIB_KV_CHECKPOINTS_H
#define LIB_KV_CHECKPOINTS_H

#include "lib/kv/types.h"

/* The standby's prefix follows. */
#define KV_CHECKPOINTS_PREFIX                                                  \
    ((struct bytes){(const uint8_t *)"\0keelfs/standby/", 16})
#define KV_CHECKPOINTS                                                         \
    ((struct kv_keys){KV_CHECKPOINTS_PREFIX,                                   \
                      {(const uint8_t *)"\0keelfs/standby0", 16}})

#endif
