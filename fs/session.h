/* The FUSE session, however its bytes come and go. */
#ifndef FS_SESSION_H
#define FS_SESSION_H

#include "fs/core/internal.h"

/* A filesystem without a session. */
struct fs *fs_new(struct kv *kv, const struct fs_options *options);
enum status fs_session_open(struct fs *fs, struct fault *reterr) MUST_USE;
/* The session takes an open FUSE device, or one end of a socket pair. */
enum status fs_session_attach(struct fs *fs, int fd,
                              struct fault *reterr) MUST_USE;

/* The variable steps of fs_take_over(). Either function may be NULL. */
struct fs_carry;
struct fs_loader {
    /* Supplies other workers and another device, before anything is read. */
    void (*prepare)(struct fs *fs, void *arg);
    /* Replaces fs_state_load(). */
    void (*load)(struct fs_carry *c, int64_t revision, void *arg);
    void *arg;
};
enum status fs_take_over_by(struct kv *kv, int fd, struct bytes state,
                            const struct fs_options *options, int64_t now_ns,
                            const struct fs_loader *loader, struct fs **ret,
                            struct fault *reterr) MUST_USE;
/* Writes the beginning of a handover's state: what the kernel was told. */
void fs_terms_save(struct fs *fs, struct buf *ret);
/* Loads the rest of that state, and begins the watch after `revision`. Unless
 * `has_requests`, the kernel has aborted the requests that were waiting. */
void fs_state_load(struct fs_carry *c, int64_t revision, bool has_requests);

/* All but the unmounting. */
void fs_close(struct fs *fs);

#endif
