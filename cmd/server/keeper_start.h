/* Starts `keelfs lock-keeper` for a mount that stops while its locks are held
 * (cmd/election/lock_keeper.c). A stop can neither wait for a holder nor end
 * it, because the holder may be the job that starts keelfs again. */
#ifndef CMD_SERVER_KEEPER_START_H
#define CMD_SERVER_KEEPER_START_H

#include "fs/fs.h"

struct node;
struct server_options;

/* These two say how the keeper reaches the cluster. The first sets a global
 * flag of client commands by its variable, such as ETCDCTL_ENDPOINTS, unless
 * the value is NULL or empty. */
void keeper_set(const char *variable, const char *value);
void keeper_use_member(const struct node *node, const struct server_options *o);

/* Does nothing unless a keeper is needed. With `is_restart`, the mount stays
 * for the next process, and the keeper ends when that serves it. */
void keeper_start(struct fs *fs, const char *path, bool is_restart);

#endif
