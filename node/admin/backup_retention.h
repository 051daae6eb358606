/* Chooses which scheduled backups stay. It touches no file. */
#ifndef NODE_ADMIN_BACKUP_RETENTION_H
#define NODE_ADMIN_BACKUP_RETENTION_H

#include <stddef.h>
#include <stdint.h>

#define BACKUP_NAME_SIZE 112

struct backup {
    char name[BACKUP_NAME_SIZE];
    uint64_t member_id, size;
    int64_t time_s;
    enum { BACKUP_EXPIRED, BACKUP_KEPT, BACKUP_DOES_NOT_FIT } state;
};

struct backup_retention {
    size_t newest;
    /* The first backup of each of the last so many UTC days and weeks that have
     * one. A week begins on Monday. */
    size_t daily, weekly;
    uint64_t bytes_max;
};

/* Sets the state of each backup, and reorders the list, which must not be
 * empty. The newest backup of the member `own_id` comes first, and is kept
 * whatever its size. */
void backup_retention_apply(const struct backup_retention *r, uint64_t own_id,
                            struct backup *list, size_t count);

#endif
