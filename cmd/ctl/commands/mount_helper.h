/* What mount(8) asks for, of a line in /etc/fstab and by hand: as mount.keelfs
 * and mount.fuse.keelfs the program is called
 *
 *   mount.fuse.keelfs SOURCE DIR [-sfnv] [-N SPACE] [-o OPTIONS] [-t TYPE]
 *
 * which becomes a line of `keelfs mount`.  Options that are flags of that
 * command are given as such (cacert=FILE, password-file=FILE, …; username= for
 * --user), mount(8)'s own are passed over, all others are the mount's. */
#ifndef CMD_CTL_COMMANDS_MOUNT_HELPER_H
#define CMD_CTL_COMMANDS_MOUNT_HELPER_H

#include <stdbool.h>

/* Whether the program was called so. */
bool mount_helper_is(const char *program);
/* The other command line, as long as the process lives.  NULL: there is nothing
 * to do (*ret_status is 0), or what is wrong was said. */
char **mount_helper_words(int argc, char *const *argv, int *ret_argc,
                          int *ret_status);

#endif
