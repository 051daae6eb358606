/* Reads a share's local files into its ledger, and learns from inotify when to
 * do that again. */
#ifndef CMD_SHARE_LOCAL_LOCAL_SCAN_H
#define CMD_SHARE_LOCAL_LOCAL_SCAN_H

#include "cmd/share/files/side.h"
#include "cmd/share/local/root_watch.h"
#include "lib/base/fault.h"

/* With only `side` set and `events` -1, it scans without watching. */
struct local_scan {
    struct side side;
    int events;                /* the inotify descriptor */
    struct mount_watch mounts; /* the caller starts it */
    struct last_reload reload; /* the caller keeps it current */
    bool has_trial;
    bool tracks_writers; /* for own_writes.h */
    bool is_blind;       /* the log says that it cannot see some writers */

    /* The watches of directories in which only some names matter. */
    struct outer_watch {
        int number;
        const char *name;
    } outer[SHARE_ROOTS_MAX + 8];
    size_t outer_count;
    /* When the first event since the last scan came, and when the next scan is
     * due; 0 if none is. */
    int64_t first_event_ns, due_ns;
    struct reload_loop loop; /* of all suspect files */
    /* When each root's disk was last seen to be full, by the wall clock. */
    int64_t full_ns[SHARE_ROOTS_MAX];
    int64_t fresh_ns;   /* until then, the last walk stands for a new one */
    int64_t reading_ns; /* the files' clock, before the last one was read */
    bool has_absorbed_events; /* the last scan has, when it began */
    /* A scan has read an event that still needs a round, such as a request.
     * `events` is not readable, but call local_scan_take_events(). */
    bool has_deferred_event;
    /* A bit for each watch that has reported a new or removed name since the
     * last walk. Several watches share one. */
    uint64_t renaming_watches;
    uint64_t scans;
    uint64_t
        period; /* of authors.h, in which the last whole scan began, or 0 */
};

/* It reads only the files whose times have changed. Right after another scan,
 * it does nothing unless inotify has reported a change. */
enum status local_scan(struct local_scan *s, struct fault *reterr) MUST_USE;
/* Logs the first cause for which it cannot see who writes. */
void local_scan_note_blindness(struct local_scan *s, const char *cause);
/* Makes the next scan look at every path, even if inotify has reported nothing.
 */
void local_scan_expire(struct local_scan *s);
/* Makes the next scan read every file. */
void local_scan_distrust(struct local_scan *s);

/* Makes a change of that name in the directory count as an event too. The
 * caller keeps the name. */
void local_scan_watch_name(struct local_scan *s, const char *directory,
                           const char *name);
/* Takes the events that have arrived, and sets `due_ns`. */
void local_scan_take_events(struct local_scan *s);
/* Likewise after a change of the mount table. */
void local_scan_take_mounts(struct local_scan *s);
/* Gives the root another local path, which the caller keeps. */
void local_scan_move_root(struct local_scan *s, size_t root, const char *path);

#endif
