/* Routes each FUSE request to one table of operations:
 *
 *   tree     the keys                      fs/ops/handlers.h
 *   replay   requests of replay workers    fs/notify/answers.c
 *   cache    requests of lease threads     fs/cache/cache.h
 *   control  .keelfs                       fs/control/control.h
 *   noopen   in place of tree and control  fs/noopen/noopen.h
 *
 * An operation that is missing from the replay or cache table goes to the tree
 * table. One that is missing from the control or noopen table is refused. */
#ifndef FS_ROUTER_H
#define FS_ROUTER_H

#include "fs/core/internal.h"

/* The session's operations. */
extern const struct fuse_lowlevel_ops fs_operations;

#endif
