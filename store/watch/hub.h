/* The watch hub: who wants to hear of which changes.
 *
 * A watcher is synced when it has been given everything up to the revision that
 * the hub has delivered; the synced ones are fed together, each change being
 * looked at once.  A watcher that starts further back catches up by itself, a
 * bounded slice of history at a time, in turn with the others, until it is
 * there (README, invariants S8 and S9).
 *
 * When another state takes this one's place (comparison.c), everything that
 * this one has is told before; then the watchers go on in that one's history.
 * Those whose next change it does not have end, but for those that are first:
 * they are told the difference.
 */
#ifndef STORE_WATCH_HUB_H
#define STORE_WATCH_HUB_H

#include "lib/base/arena.h"
#include "lib/base/hmap.h"
#include "lib/base/list.h"
#include "lib/base/omap.h"
#include "store/watch/quiet.h"

#define HUB_STEM_MAX 128u
#define HUB_HEAD_MAX 16u

struct hub {
    struct hmap single; /* synced watchers of one key, by the key's hash */
    struct list ranges; /* synced watchers of ranges */
    struct hmap stems;  /* the same, by the prefix that all their keys have */
    uint32_t stem_counts[HUB_STEM_MAX + 1]; /* of those, by size */
    /* Of those that have that byte at that offset: most keys need no lookup. */
    uint32_t head_counts[HUB_HEAD_MAX][256];
    struct list lockers;  /* those of them that have with_locks */
    struct list first;    /* those that store_tell() feeds, ... */
    int64_t told;         /* ... up to here; more than `delivered` */
    struct list catching; /* watchers that are behind, in turn */
    struct list parked;   /* likewise, that came when it was closed */
    struct list ended;    /* watchers whose end has to be told */
    struct list dead;     /* unwatched during a delivery; freed after it */
    int64_t delivered;    /* revisions up to here have been handed out */
    int64_t advance;      /* of `delivered`, in the present delivery */
    bool delivering;
    bool closed; /* another state is about to take this one's place: who begins
                    in the past now, begins in that one's */
    /* What those that are first are told next, instead of history; NULL: none.
     */
    struct difference *difference;
    struct quiet quiet;
    struct arena arena; /* of the delivery under way */
    struct omap values; /* in `arena`, for event_item_of() */
};

void hub_init(struct hub *h, int64_t revision);
/* Forgets all watchers without telling them. */
void hub_fini(struct hub *h);
/* Not closed any more. */
void hub_open(struct hub *h);

#endif
