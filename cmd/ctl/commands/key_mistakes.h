/* Warns of arguments that are valid keys, but probably not the intended ones.
 * No function here changes what a command does. */
#ifndef CMD_CTL_COMMANDS_KEY_MISTAKES_H
#define CMD_CTL_COMMANDS_KEY_MISTAKES_H

#include "cmd/flags/args.h"

/* Warns if the key or prefix is a path on a mount. */
void mistakes_check_key(const char *key);
/* Does so for each value of the command's --prefix and --dest-prefix. */
void mistakes_check_prefixes(const struct args *a);
/* Ends the process, or only warns, if the name of a lock is a path on a mount.
 * `limit_ms` is that of mount_path_find_mount(). */
void mistakes_check_lock(const char *name, int limit_ms, bool refuses);

/* Call this after `get` or `del` has found nothing. On a terminal, it says if
 * the key lacks its first slash, or if --prefix is missing. */
void mistakes_explain_no_key(const struct args *a);
/* Call this after `put`. On a terminal, it says where a mount shows a key that
 * lacks its first slash. */
void mistakes_explain_new_key(const struct args *a);

#endif
