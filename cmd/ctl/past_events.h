/* Reads the past changes of a range of keys, through a watch. */
#ifndef CMD_CTL_PAST_EVENTS_H
#define CMD_CTL_PAST_EVENTS_H

#include "lib/base/bytes.h"
#include "lib/proto/rpc.pb-c.h"

struct change {
    const Mvccpb__Event *event;
    const Etcdserverpb__Extra *extra; /* NULL if the server sent none */
    uint64_t size;                    /* the size of the value, in bytes */
    int64_t time_ns;                  /* 0 if unknown */
    struct bytes author; /* an encoded author record; empty if unknown */
};

struct history {
    /* The caller sets the fields up to `visit`. */
    /* Asks a keelfs member to send only the size of each value. */
    bool no_values;
    bool attributes;  /* request the attribute record of each change */
    bool authors;     /* request the author of each change */
    int64_t since_ns; /* skip changes up to this Unix time; 0 skips none */
    int64_t after;    /* skip changes up to this revision */
    size_t enough;    /* stop after at least this many changes; 0: read all */
    size_t last;      /* only this many of the newest are needed; 0: all */
    /* If set, the changes are passed to this function and counted, but not
     * kept. It returns false to stop. `count` is 0 for the first change, and
     * again if the reading has to start over. */
    bool (*visit)(struct history *h, const struct change *c);

    struct change *changes; /* oldest first; never freed */
    size_t count, capacity;
    int64_t from;       /* earlier revisions are compacted; 0 if none are */
    bool begins_in_gap; /* a restore or a recovery has skipped `after` */
};

/* Returns the author record in a response, which may be malformed. */
struct bytes author_in(const Etcdserverpb__Author *a);

/* Returns the time of the oldest revision in whole seconds, or 0 on stock etcd.
 */
int64_t history_since(void);
/* Only the first call makes a request. */
bool history_is_from_keelfs(void);

/* Reads the changes up to revision `now`. A failure ends the process. */
void history_read(ProtobufCBinaryData key, ProtobufCBinaryData end, int64_t now,
                  struct history *h);

#endif
