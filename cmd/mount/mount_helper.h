/* The mount helper that mount(8) runs, for /etc/fstab or for `mount -t`. Under
 * the names mount.keelfs and mount.fuse.keelfs, the program is called as
 *
 * mount.fuse.keelfs SOURCE DIR [-sfnv] [-N SPACE] [-o OPTIONS] [-t TYPE]
 *
 * and translates this into a `keelfs mount` command line. Options that name
 * flags of that command become flags (cacert=FILE, password-file=FILE, …;
 * username= becomes --user). mount(8)'s own options are ignored, and all others
 * are mount options. */
#ifndef CMD_MOUNT_MOUNT_HELPER_H
#define CMD_MOUNT_MOUNT_HELPER_H

/* Returns true if the program was run as mount.keelfs or mount.fuse.keelfs. */
bool mount_helper_is(const char *program);
/* Returns the translated command line, which is never freed. Returns NULL if
 * there is nothing to do (*ret_status is 0), or after printing an error. */
char **mount_helper_words(int argc, char *const *argv, int *ret_argc,
                          int *ret_status);

#endif
