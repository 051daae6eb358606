/* Filters lines of text that each name a key, for one local user. A line is
 * passed on only if the user may search every directory above its key. The
 * directories' modes are read from the store one at a time, so lines are output
 * asynchronously, in their original order. */
#ifndef FS_CONTROL_LINE_FILTER_H
#define FS_CONTROL_LINE_FILTER_H

#include "fs/core/attr.h"
#include "fs/core/call.h"

/* A copy of a user's credentials that outlives the FUSE request. */
struct fs_reader {
    struct fs_credentials credentials;
    bool sees_all;
};
void fs_reader_of(fuse_req_t req, struct fs_reader *ret);
/* True for a process that may read every file. Also true for a non-root user
 * that runs the mount, who can read the store's data anyway. */
bool fs_sees_all(const struct fs_asker *who);
/* Whether the reader has the access `want`, which is R_OK, X_OK or both. */
bool fs_reader_may(const struct fs_reader *r, const struct stat *attr,
                   int want);
struct fs_carry;
void fs_reader_carry(struct fs_carry *c, struct fs_reader *r);

struct fs_filter;

/* Lines that pass are appended to `to`. progress() is called after each line
 * and after an error, never from inside an fs_filter_*() call; it may free the
 * filter. `reader`, `to` and `arg` must stay valid until the filter is
 * freed. */
struct fs_filter *fs_filter_new(struct fs *fs, const struct fs_reader *reader,
                                struct buf *to, void (*progress)(void *arg),
                                void *arg);
/* Drops the waiting lines. Accepts NULL. */
void fs_filter_free(struct fs_filter *f);

/* Adds a line that reveals the name of `key`, and starts checking it. If
 * `revision` is 0, the key must exist now, and the user must also be allowed to
 * list its directory. `tag` identifies the line for fs_filter_next(), and must
 * not be 0. */
void fs_filter_add(struct fs_filter *f, struct bytes key, int64_t revision,
                   int64_t tag, struct bytes line);
/* Adds a line that describes a change of `key`. The user needs access to the
 * key's directories at `revision`, and under the present permissions
 * (present.h). If only the file itself is denied, `redacted` is output instead.
 * `line` stands for `omitted` more bytes than it has, for fs_filter_run(), at
 * which the check starts. */
void fs_filter_add_change(struct fs_filter *f, struct bytes key,
                          int64_t revision, int64_t tag, struct bytes line,
                          uint64_t omitted, struct bytes redacted);
/* Checks waiting lines against the permissions as of now, until about `size`
 * bytes have been output. Does nothing if the filter is busy. */
void fs_filter_run(struct fs_filter *f, size_t size);
bool fs_filter_is_busy(const struct fs_filter *f);
/* Returns the tag of the first waiting line, or 0 if there is none. */
int64_t fs_filter_next(const struct fs_filter *f);
/* Returns the total size of the waiting lines. */
size_t fs_filter_bytes(const struct fs_filter *f);
/* Returns ST_OK, or the error that stopped the output, such as ST_COMPACTED. */
enum status fs_filter_status(const struct fs_filter *f);

/* Creates a filter for a call that opens a file whose lines name keys. The call
 * owns the filter, and the output goes to c->data. */
struct fs_filter *fs_filter_of_call(struct fs_call *c);
/* Adds a line for each key (fs_key_line()) to the call's filter, as
 * fs_filter_add() does with revision 0. The keys are copied, and the lines are
 * made in steps (work.h) that begin at fs_filter_finish(). Returns false if the
 * user's share of memory has no room for the keys. */
bool fs_filter_add_keys(struct fs_call *c, const struct bytes *keys,
                        size_t count);
/* Calls `next` when all lines are checked, or replies with an error. */
void fs_filter_finish(struct fs_call *c, void (*next)(struct fs_call *c));

#endif
