#include "node/admin/backup_retention.h"

#include <stdlib.h>

#include "lib/base/time_units.h"

/* Unix time began on a Thursday. */
#define SINCE_MONDAY_S (3 * DAY_S)

/* Iterates over the first backup of each period, from the newest period on. */
struct series {
    int64_t period_s;
    size_t left, next;
};

static int compare_times(const void *a, const void *b)
{
    const struct backup *x = a, *y = b;
    return (x->time_s < y->time_s) - (x->time_s > y->time_s);
}

/* Sorts this member's backups before those of former members, and each group
 * from the newest to the oldest. */
static int compare_members(const void *a, const void *b, void *own_id)
{
    const struct backup *x = a, *y = b;
    const uint64_t *own = own_id;
    const int by_member = (y->member_id == *own) - (x->member_id == *own);
    return by_member != 0 ? by_member : compare_times(a, b);
}

static int64_t period_of(const struct series *s, const struct backup *b)
{
    return (b->time_s + SINCE_MONDAY_S) / s->period_s;
}

/* Returns the series' next backup that no other series has chosen, or NULL. */
static struct backup *next_of(struct series *s, struct backup *list,
                              size_t count)
{
    while (s->left > 0 && s->next < count) {
        struct backup *b = &list[s->next++];
        if (s->next == count || period_of(s, b) != period_of(s, b + 1)) {
            s->left--;
            if (b->state == BACKUP_EXPIRED) {
                return b;
            }
        }
    }
    return NULL;
}

/* The series take turns, so that a size limit thins all of them. Otherwise the
 * last hours would displace the last weeks. */
static void thin(const struct backup_retention *r, struct backup *list,
                 size_t count)
{
    struct series all[] = {
        {DAY_S, r->daily, 0}, {7 * DAY_S, r->weekly, 0}, {1, r->newest, 0}};
    uint64_t total = list[0].size;
    qsort(list + 1, count - 1, sizeof *list, compare_times);
    for (size_t turn = 0; turn < 3 * count; turn++) {
        struct backup *b = next_of(&all[turn % 3], list, count);
        if (b != NULL && total + b->size <= r->bytes_max) {
            b->state = BACKUP_KEPT;
            total += b->size;
        } else if (b != NULL) {
            b->state = BACKUP_DOES_NOT_FIT;
        }
    }
}

void backup_retention_apply(const struct backup_retention *r, uint64_t own_id,
                            struct backup *list, size_t count)
{
    qsort_r(list, count, sizeof *list, compare_members, &own_id);
    for (size_t i = 0; i < count; i++) {
        list[i].state = i == 0 ? BACKUP_KEPT : BACKUP_EXPIRED;
    }
    if (r->daily > 0 || r->weekly > 0) {
        thin(r, list, count);
        return;
    }
    uint64_t total = list[0].size;
    for (size_t i = 1; i < count && i < r->newest; i++) {
        total += list[i].size;
        list[i].state =
            total <= r->bytes_max ? BACKUP_KEPT : BACKUP_DOES_NOT_FIT;
    }
}
