/* Turns the changes of one open log into its text, in steps of bounded cost.
 *
 * A change waits here as a *record*, which has its line without the value. The
 * record has the value too, unless that is large. A large value is read from
 * the store in parts when its line is due. The line begins only once all parts
 * have arrived, so that an error never leaves the reader with half a line. */
#ifndef FS_CONTROL_LOG_LINES_H
#define FS_CONTROL_LOG_LINES_H

#include "fs/core/internal.h"

enum fs_log_value {
    FS_LOG_NO_VALUE,  /* the line has no value */
    FS_LOG_HAS_VALUE, /* the record has a copy of the event's value */
    FS_LOG_FETCH_VALUE
};
/* Appends the record of a change. */
void fs_log_record(const struct kv_event *e, enum fs_log_value value,
                   struct buf *to);

struct fs_log_lines;
struct fs_reader;
/* `reader` is borrowed. progress() is called when a part has arrived or cannot
 * be read, never from inside one of these functions. */
struct fs_log_lines *fs_log_lines_new(struct fs *fs,
                                      const struct fs_reader *reader,
                                      void (*progress)(void *arg), void *arg);
void fs_log_lines_free(struct fs_log_lines *l); /* accepts NULL */
/* The buffer to which records are appended. */
struct buf *fs_log_lines_input(struct fs_log_lines *l);
/* Says that the log's watch has ended, as it does when the cluster is restored.
 * A fetch then stops waiting for a revision that the store does not have. */
void fs_log_lines_note_end(struct fs_log_lines *l);

bool fs_log_lines_is_empty(const struct fs_log_lines *l);
bool fs_log_lines_is_fetching(const struct fs_log_lines *l);
/* The memory of the waiting records. */
size_t fs_log_lines_bytes(const struct fs_log_lines *l);
/* Returns 0, or the errno with which fetching a value has failed, such as
 * ESTALE after a compaction. The next step then tries again. */
int fs_log_lines_take_error(struct fs_log_lines *l);

/* Does one step, which may append to `to`, and charges its cost (work.h).
 * Returns false if nothing is left, or the step needs a part from the store.
 * That is then requested if `may_fetch` is set, or earlier parts have arrived.
 */
bool fs_log_lines_step(struct fs_log_lines *l, bool may_fetch, struct buf *to);

struct fs_carry;
void fs_log_lines_carry(struct fs_carry *c, struct fs_log_lines *l);

#endif
