/* Lines of text that each name a key, filtered for one local user: a line is
 * passed on only if the user may search every directory above its key.
 *
 * The directories' modes are read from the store, one at a time, so lines come
 * out later than they go in, in order. */
#ifndef FS_CONTROL_LINE_FILTER_H
#define FS_CONTROL_LINE_FILTER_H

#include "fs/core/attr.h"
#include "fs/core/call.h"

/* A user's credentials, which outlive the request that they came with. */
struct fs_reader {
    struct fs_credentials credentials;
    bool sees_all;
};
void fs_reader_of(fuse_req_t req, struct fs_reader *ret);
/* A process that may read every file, and the user that runs the mount, who has
 * the store's bytes anyway, unless that is root. */
bool fs_sees_all(const struct fs_asker *who);
/* want: R_OK, X_OK or both. */
bool fs_reader_may(const struct fs_reader *r, const struct stat *attr,
                   int want);
struct fs_carry;
void fs_reader_carry(struct fs_carry *c, struct fs_reader *r);

struct fs_filter;

/* Lines that pass are appended to `to`.  progress() is called after each line
 * and after an error, never from inside a call of the owner; it may free the
 * filter.  All three arguments stay where they are until it is freed. */
struct fs_filter *fs_filter_new(struct fs *fs, const struct fs_reader *reader,
                                struct buf *to, void (*progress)(void *arg),
                                void *arg);
/* Drops the lines that wait.  NULL is fine. */
void fs_filter_free(struct fs_filter *f);

/* For a name that the user has not asked for, with revision 0: the key must
 * exist now, and the user must also be allowed to list its directory.  `tag` is
 * not 0. */
void fs_filter_add(struct fs_filter *f, struct bytes key, int64_t revision,
                   int64_t tag, struct bytes line);
/* For a change.  The key is judged by the directories of that revision and by
 * the present (present.h); `redacted` comes out if only the file is closed.
 * The line waits until it is asked for. */
void fs_filter_add_change(struct fs_filter *f, struct bytes key,
                          int64_t revision, int64_t tag, struct bytes line,
                          struct bytes redacted);
/* Judges the lines that wait, by the permissions from now on, until about so
 * many bytes have come out.  Nothing happens if it is busy. */
void fs_filter_ask(struct fs_filter *f, size_t size);
bool fs_filter_is_busy(const struct fs_filter *f);
/* The tag of the first line that waits; 0: none does. */
int64_t fs_filter_next(const struct fs_filter *f);
size_t fs_filter_bytes(const struct fs_filter *f); /* of the lines that wait */
/* ST_OK, or why no more lines come out: ST_COMPACTED, for one. */
enum status fs_filter_status(const struct fs_filter *f);

/* For the open of a file that lists names.  The call owns the filter, whose
 * lines go to c->data. */
struct fs_filter *fs_filter_of_call(struct fs_call *c);
/* Calls `next` when all lines are judged, or replies with an error. */
void fs_filter_finish(struct fs_call *c, void (*next)(struct fs_call *c));

#endif
