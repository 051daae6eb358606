/* `keelfs snapshot status|restore`: files of the state, without a server. */
#ifndef CMD_SERVER_SNAPSHOT_H
#define CMD_SERVER_SNAPSHOT_H

#include "cmd/flags/flags.h"

const struct flag *snapshot_status_flags(size_t *ret_count);
const struct flag *snapshot_restore_flags(size_t *ret_count);

/* The words behind the command; the exit status. */
int snapshot_status_main(int argc, char *const *argv);
int snapshot_restore_main(int argc, char *const *argv);

#endif
