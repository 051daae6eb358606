/* How often modifications are replayed.
 *
 * A replay is five requests of our own mount: told one by one, the changes of
 * a busy cluster would cost each member more than making them.  inotify itself
 * joins what is the same, and so do we, under a backlog: beyond a burst, and a
 * rate in the long run, a modification rests until its turn, and those of the
 * same file that come meanwhile become one with it.  Creations, removals and
 * renames never rest, and none overtakes a modification of the names it is
 * about.
 *
 * The rate is the one that watchers are promised (shared figures: 10,000 events
 * a second, three for each modification) unless /proc shows none at all
 * (fs/proc/watchers.h); then it is a tenth.  That look is taken again and again
 * while there is much to tell, so who begins to watch has the full rate soon.
 *
 * A search holds for one period of up to a second, and may cost as much as the
 * replays of such a period. Where that is not enough, watchers are assumed.
 *
 * What this mount publishes its own calls have told of, all but that the value
 * is committed now.  Without watchers that waits for a look, and is left out
 * when it still shows none: for each file that is copied it would be four
 * requests.
 *
 * If there may be watchers, that replay competes with the writer's next open.
 * So while this mount commits more often than once in FS_PACE_BATCH_MS, beyond
 * a burst, those replays are collected for that long and merged per file.  Any
 * other replay ends the wait.
 */
#ifndef FS_NOTIFY_PACE_H
#define FS_NOTIFY_PACE_H

#include "fs/notify/replay.h"

#define FS_PACE_BURST     64   /* modifications at once */
#define FS_PACE_WATCHED   4000 /* a second */
#define FS_PACE_UNWATCHED 400
#define FS_PACE_COMMITS   100 /* the burst of local commits */
#define FS_PACE_BATCH_MS  10
#define FS_PACE_LEASE_MS  20 /* the rest of an open that met a file lease */

void fs_pace_init(struct fs_replay *r);
/* Takes an operation that has to rest, or can be joined to one that does;
 * false: its turn is now. */
bool fs_pace_take(struct fs *fs, struct fs_op *op);
/* The operation is over, or its turn has come, before it was awoken. */
void fs_pace_forget(struct fs_op *op);

/* What an operation has seen that `looks`, and how many files it read. */
void fs_pace_saw(struct fs *fs, bool watched, size_t cost);

#endif
