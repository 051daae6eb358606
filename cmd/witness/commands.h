/* The commands `keelfs witness ...`. */
#ifndef CMD_WITNESS_COMMANDS_H
#define CMD_WITNESS_COMMANDS_H

#include "cmd/local/local_machine.h"

#define WITNESS_UNIT      "keelfs-witness.service"
#define WITNESS_STATE_DIR "/var/lib/keelfs-witness"
#define WITNESS_SETTINGS  "witness.env" /* in /etc/keelfs */
#define WITNESS_LISTEN    "0.0.0.0:2381"

extern const struct ctl_flag ctl_witness_init_flags[], ctl_witness_run_flags[];
int ctl_witness_init(const struct args *a);
int ctl_witness_run(const struct args *a);
int ctl_witness_add(const struct args *a);
int ctl_witness_remove(const struct args *a);

/* Returns `ret`: the state directory of this machine's witness. */
char *witness_directory(const struct machine *m, char ret[PATH_MAX]);
/* Whether this machine has a witness that a cluster may rely on. */
bool witness_is_in_use(const struct machine *m);

#endif
