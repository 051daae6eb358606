/* Scheduled backups: saves compact snapshots in a directory, and keeps those
 * that backup_retention.h chooses.
 *
 * Files are named keelfs-MEMBER-TIME.snapshot. A member removes its own files
 * and, if it has a size limit, those of its cluster's former members. It never
 * removes another cluster's, which may be all that is left of that cluster.
 *
 * The schedule is derived from the file names alone, so it survives a restart.
 * The event loop never accesses the directory. */
#ifndef NODE_ADMIN_BACKUP_SCHEDULE_H
#define NODE_ADMIN_BACKUP_SCHEDULE_H

#include "node/node.h"

struct backup_schedule;
struct upkeep;

/* Returns NULL if no backup directory is configured. The other functions accept
 * NULL. */
struct backup_schedule *backup_schedule_new(struct upkeep *u,
                                            const struct node_options *o);
/* Call this only after the struct upkeep that was passed to
 * backup_schedule_new() has completed every call and joined its threads. */
void backup_schedule_free(struct backup_schedule *s);

void backup_schedule_tick(struct backup_schedule *s, int64_t now_ns);
/* Records the state of the cluster's CA. If the CA has changed, earlier backups
 * cannot restore it, so the next backup is due at once. */
void backup_schedule_note_ca(struct backup_schedule *s, bool is_changed);
struct admin_backups backup_schedule_status(const struct backup_schedule *s);

#endif
