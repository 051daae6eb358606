/* Scheduled backups: compact snapshots in a directory, the newest N of them.
 *
 * Files are named keelfs-MEMBER-TIME.snapshot, and only this member's are ever
 * removed.  The names are the only state, so a restart keeps the schedule.  The
 * directory is touched off the loop's thread.
 */
#ifndef NODE_ADMIN_BACKUP_SCHEDULE_H
#define NODE_ADMIN_BACKUP_SCHEDULE_H

#include "node/node.h"

struct backup_schedule;
struct upkeep;

/* NULL without a directory; the other functions accept that. */
struct backup_schedule *backup_schedule_new(struct upkeep *u,
                                            const struct node_options *o);
/* After upkeep has answered every call and joined its threads. */
void backup_schedule_free(struct backup_schedule *s);

void backup_schedule_tick(struct backup_schedule *s, int64_t now_ns);
struct admin_backups backup_schedule_status(const struct backup_schedule *s);

#endif
