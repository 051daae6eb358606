/* The mounts of a server, wired into its loop. */
#ifndef CMD_SERVER_MOUNTS_H
#define CMD_SERVER_MOUNTS_H

#include "cmd/server/handover.h"
#include "fs/fs.h"
#include "lib/net/loop.h"

struct mounts;

/* ST_INVALID: the file of the option usermap= is inside one of the mounts. */
enum status mounts_check_map(struct bytes map, const char *const *mounts,
                             size_t count, struct fault *reterr) MUST_USE;

/* ST_INVALID: noopen= names none of the paths. */
enum status mounts_check_options(const struct fs_options *o,
                                 const char *const *paths, size_t count,
                                 struct fault *reterr) MUST_USE;

/* Mounts kv at each path; on failure none stays mounted.  The status and text
 * are fs_mount()'s, with advice.  The options outlive them. */
enum status mounts_open(struct loop *loop, struct kv *kv,
                        const char *const *paths, size_t count,
                        const struct fs_options *options, struct mounts **ret,
                        struct fault *reterr) MUST_USE;

/* The same in two steps, for what is mounted already: those among `from` are
 * taken before the store changes, and can be taken back until they are served.
 * mounts_serve() mounts the others, including waiting ones that could not be
 * recovered. */
enum status mounts_take(struct loop *loop, struct kv *kv,
                        const char *const *paths, size_t count,
                        const struct fs_options *options, struct handover *from,
                        struct mounts **ret, struct fault *reterr) MUST_USE;
enum status mounts_serve(struct mounts *m, struct fault *reterr) MUST_USE;
/* Between the two: one of them showed the last known state. */
bool mounts_were_stale(const struct mounts *m);

/* Why nobody else could take them now; NULL: he could. */
const char *mounts_trouble(const struct mounts *m);
/* fs_pause() of all: how far the last one is. */
enum fs_pause mounts_pause(struct mounts *m);
/* Before a restart, starts the processes that keep the mounts' locks until the
 * next process serves them. */
void mounts_bridge_locks(struct mounts *m);
/* When all are quiet; none is left here. */
enum status mounts_hand_over(struct mounts *m, struct handover *to,
                             struct fault *reterr) MUST_USE;

/* Whether one that is being served is in the descriptor store (restart.h).
 * Accepts NULL. */
bool mounts_are_stored(const struct mounts *m);
/* Exits at once, and leaves the stored mounts as a crash does. Unless they are
 * quiet, their workers could not be stopped without unmounting. */
_Noreturn void mounts_abandon(struct mounts *m, int exit_status);

/* How many are left: the others were unmounted by somebody else. */
size_t mounts_alive(const struct mounts *m);

/* The i-th, whose fs is NULL once it was unmounted; NULL: there is none. */
const char *mounts_at(const struct mounts *m, size_t i, struct fs **ret_fs);

/* Appends the figures of all that are left, as /metrics has them. */
void mounts_metrics(const struct mounts *m, struct buf *to);

/* Takes all that is mounted away from the tree at once, and nothing else: for a
 * process that ends in a signal's handler. */
void mounts_detach(void);

/* Runs the stopped loop until the files that programs have closed are
 * published, or for a limited time. NULL is fine. */
void mounts_finish(struct mounts *m);
/* Unmounts what is still mounted. NULL is fine. */
void mounts_free(struct mounts *m);

#endif
