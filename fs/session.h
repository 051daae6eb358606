/* The FUSE session, however its bytes come and go. */
#ifndef FS_SESSION_H
#define FS_SESSION_H

#include "fs/core/internal.h"

/* A filesystem without a session. */
struct fs *fs_new(struct kv *kv, const struct fs_options *options);
enum status fs_session_open(struct fs *fs, struct fault *reterr) MUST_USE;
/* Its bytes come and go through one end of a socket pair. */
enum status fs_session_attach(struct fs *fs, int fd,
                              struct fault *reterr) MUST_USE;
/* fs_take_over() for a mount whose helpers, and device, are somebody else's:
 * `prepare` sees to them before anything is read or answered; NULL: ours. */
enum status fs_take_over_with(struct kv *kv, int fd, struct bytes state,
                              const struct fs_options *options, int64_t now_ns,
                              void (*prepare)(struct fs *fs, void *arg),
                              void *arg, struct fs **ret,
                              struct fault *reterr) MUST_USE;
/* All but the unmounting. */
void fs_close(struct fs *fs);

#endif
