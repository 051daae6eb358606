/* For a mount that learns from a remote member whether authentication is on. */
#ifndef FS_AUTHENTICATION_H
#define FS_AUTHENTICATION_H

struct fs;

/* Changes fs_options.assumes_auth. The next fs_checkpoint() updates the modes
 * that the kernel has cached. */
void fs_assume_authentication(struct fs *fs, bool is_on);

#endif
