/* Reads the history of a site's prefix through a watch, without values. */
#ifndef CMD_STANDBY_REPLAY_H
#define CMD_STANDBY_REPLAY_H

#include "cmd/standby/sites.h"

/* Passes the responses for the changes after a revision to take(), until that
 * returns true. It gets progress notifications too, and a cancellation only for
 * a compaction. Returns false if the connection was lost. */
bool site_replay(enum site site, int64_t after,
                 bool (*take)(const Etcdserverpb__WatchResponse *r, void *arg),
                 void *arg);

#endif
