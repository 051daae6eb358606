/* Watches a share with inotify, and decides when to scan it again. */
#ifndef CMD_SHARE_WATCHER_H
#define CMD_SHARE_WATCHER_H

#include "cmd/share/inventory.h"

struct watcher {
    struct inventory *inventory;
    const char *directory;
    int fd;
    struct omap watches;
    struct stat top; /* the directory that has the first watch */
    int watch_error; /* why the last watch could not be added, or 0 */
    /* When the first event since the last scan came, and when the next scan is
     * due; 0 if none is. */
    int64_t first_event_ns, due_ns;
    uint64_t top_events;  /* counts changes of the top directory's attributes */
    int64_t links_due_ns; /* when to look at created files, or 0 */
};

/* The inventory's scans then add the watches. Call it again after each new
 * binding. Returns 0 or an errno. */
int watcher_open(struct watcher *w, struct inventory *inv,
                 const char *directory);
/* Waits for events, and returns at the latest at `until_ns`, or when a scan is
 * due. */
void watcher_wait(struct watcher *w, int64_t until_ns);
/* Asks for a scan after a pause, or records that one begins. */
void watcher_schedule(struct watcher *w, int64_t pause_ns);
void watcher_begin_scan(struct watcher *w);
bool watcher_is_due(const struct watcher *w);
bool watcher_has_events(const struct watcher *w);
/* A renamed directory or a detached mount keeps the watches, without an event.
 */
bool watcher_has_lost_top(const struct watcher *w);

#endif
