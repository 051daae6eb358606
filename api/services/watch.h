/* The Watch service's streams and watchers, between watch.c (the requests) and
 * watch_feed.c (the events).
 *
 * Nothing waits in memory for a slow client but what its connection holds: when
 * grpc says to pause, the watcher whose turn it would be is parked (unwatched,
 * with the revision it needs next), and taken up again from history when there
 * is room.  So nothing is lost, and nothing comes twice.  Only the rest of a
 * response with large hard-linked files waits elsewhere (watch_backlog.h).
 *
 *   feeding --events, no room--> parked --room--> feeding
 *   feeding --compacted, cancelled--> gone
 */
#ifndef API_SERVICES_WATCH_H
#define API_SERVICES_WATCH_H

#include "api/internal.h"
#include "api/services/watch_backlog.h"
#include "lib/base/hmap.h"
#include "lib/proto/kv_response.h"

struct watch_stream {
    struct api_method *method;
    struct grpc_call *grpc;
    struct list link;     /* api->watch_streams */
    struct api_work work; /* of watch_feed.c */
    struct hmap watchers; /* by id */
    struct api_early early;
    struct list parked;
    int64_t next_id;
    struct watcher *feed;              /* a remote mount's; NULL: none */
    struct watch_backlog *backlog;     /* NULL unless the stream is full */
    bool full;                         /* until on_writable */
    bool wants_leader;                 /* metadata hasleader */
    bool wants_progress;               /* a WatchProgressRequest to answer */
    bool owes_notices;                 /* they were due while it was full */
    struct loop_timer *progress_timer; /* NULL: nobody wants notices */
};

struct watcher {
    struct kv_watch watch;
    struct hmap_node node;
    struct list parked_link; /* alone while it waits for `claim` */
    struct grpc_claim claim;
    struct watch_stream *stream;
    struct api_identity identity; /* who asked for it */
    int64_t id;
    int64_t next_revision;  /* first that was not sent */
    uint64_t next_position; /* in that revision (kv_watch.position) */
    int64_t start_revision;
    bool parked;
    bool progress;     /* wants notices */
    bool progress_due; /* had no event since the last one was due */
    bool fragment;
    bool extended; /* wants extras (lib/proto/extension.h) */
    bool authors;  /* likewise */
    bool no_put, no_delete;
    uint8_t keys[]; /* key, then end */
};

struct watcher *watch_find(const struct watch_stream *s, int64_t id);
/* Removes and frees; nothing is sent. */
void watch_drop(struct watcher *w);
/* Users and roles have changed: watchers whose user may not read their keys any
 * more end. */
void watch_check_all(struct api *a);
/* Ends the stream with all its watchers. */
void watch_end(struct watch_stream *s, struct api_error why);
void watch_free(struct watch_stream *s);
/* The stream is looked at before the loop sleeps. */
void watch_make_busy(struct watch_stream *s);
void watch_work(struct api_work *w);

/* Begins with next_revision. */
void watch_feed(struct watcher *w);
/* Sends one response. */
void watch_send(struct watch_stream *s, const struct kv_watch_response *r);
/* Continues to send the backlog, if there is one. Returns false if the stream
 * is full again, or has ended and is freed. */
bool watch_send_backlog(struct watch_stream *s);
struct kv_header watch_header(const struct watch_stream *s, int64_t revision);
/* The timer of notices begins as soon as somebody wants them, and goes on. */
void watch_want_notices(struct watch_stream *s);
/* Sends progress notifications if there was a compaction since the last call.
 */
void watch_note_compaction(struct api *a);

#endif
