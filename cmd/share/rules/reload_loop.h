/* Recognizes a file that the service keeps rewriting, so that its reloads do
 * not go on for ever.
 *
 * The writer has often exited before it could be asked, so this goes by time.
 * A *rewrite* is a change that the same program on this machine makes during or
 * soon after each reload. After enough rewrites, two reloads wait for a pause,
 * in which an independent writer would continue. Further ones wait a minute,
 * and then twice as long each time. That cannot be told from a script that
 * waits for each of many edits to be loaded, so no change is held for ever.
 *
 * Services also write late, twice, with several programs, or to new names. So
 * one more record for the whole share counts every reload that such changes
 * follow. It is slower to act, and only a change long after a reload clears it.
 *
 * A file that changes every few seconds for another reason would leave a trial
 * no pause, and waits until it is quiet. Without trials it does not, because a
 * script that maintains a list of servers looks the same. */
#ifndef CMD_SHARE_RULES_RELOAD_LOOP_H
#define CMD_SHARE_RULES_RELOAD_LOOP_H

#include <stdint.h>

/* All times are those of job_now_ns(). */
struct last_reload {
    int64_t began_ns;
    int64_t ended_ns;   /* less than began_ns while it runs */
    bool has_restarted; /* a new process may write at any time of its start */
};

struct seen_change {
    int64_t made_ns, seen_ns;
    uint64_t program; /* a hash of its name and user; 0 if unknown */
    bool is_local;    /* it was made on this machine */
};

/* A zeroed struct has seen no change. */
struct reload_loop {
    uint64_t program;
    unsigned weight;    /* of the rewrites in a row */
    unsigned level;     /* the rewrites since the weight has sufficed */
    int64_t reload_ns;  /* the beginning of the reload with the last rewrite */
    int64_t rewrite_ns; /* that rewrite */
    int64_t delay_ns;   /* the longest from a beginning to its rewrite */
    int64_t last_ns;    /* the last change */
    /* When the present series of changes began, and its longest gap. */
    int64_t series_ns, gap_ns;
};

enum file_hold {
    HOLD_NONE,
    HOLD_BRIEF, /* for a pause of some seconds */
    HOLD_LONG,  /* until a long series ends */
    HOLD_LOOP   /* for at least a minute */
};

void reload_loop_note(struct reload_loop *e, const struct last_reload *reload,
                      struct seen_change change);
/* For the record of the whole share. */
void reload_loop_note_any(struct reload_loop *e,
                          const struct last_reload *reload,
                          struct seen_change change);
/* Applies to a file that has changed since the last reload. */
enum file_hold reload_loop_hold(const struct reload_loop *e, int64_t now_ns,
                                bool has_trial);

#endif
