/* Turns the changes of one open log into its text, in steps of bounded cost.
 *
 * A change waits here as a *record*, which has its line without the value. The
 * record has the value too, unless that is large. A large value is read from
 * the store in parts, twice: first to find out whether it is UTF-8, on which
 * the name of its field depends, and then to write it. */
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
/* progress() is called when a part has arrived or cannot be read, never from
 * inside one of these functions. */
struct fs_log_lines *fs_log_lines_new(struct fs *fs,
                                      void (*progress)(void *arg), void *arg);
void fs_log_lines_free(struct fs_log_lines *l); /* accepts NULL */
/* The buffer to which records are appended. */
struct buf *fs_log_lines_input(struct fs_log_lines *l);

bool fs_log_lines_is_empty(const struct fs_log_lines *l);
/* The memory of the waiting records and of a fetched part. */
size_t fs_log_lines_bytes(const struct fs_log_lines *l);
/* Returns ST_OK, or the error that stopped the output, such as ST_COMPACTED. */
enum status fs_log_lines_status(const struct fs_log_lines *l);

/* Does one step, which may append to `to`, and charges its cost (work.h).
 * Returns false if nothing is left, or the step needs a part from the store.
 * That is then requested if `may_fetch` is set. */
bool fs_log_lines_step(struct fs_log_lines *l, bool may_fetch, struct buf *to);

struct fs_carry;
void fs_log_lines_carry(struct fs_carry *c, struct fs_log_lines *l);

#endif
