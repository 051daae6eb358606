/* `keelfs snapshot status|restore`: files of the state, without a server. */
#ifndef CMD_SERVER_SNAPSHOT_H
#define CMD_SERVER_SNAPSHOT_H

/* The words behind the command; the exit status. */
int snapshot_status_main(int argc, char *const *argv);
int snapshot_restore_main(int argc, char *const *argv);

#endif
