/* Reads and prints recovery keys. Failures end the process. */
#ifndef CMD_SETUP_RECOVERY_KEY_H
#define CMD_SETUP_RECOVERY_KEY_H

#include "cmd/local/local_machine.h"
#include "lib/pki/recovery.h"

/* `source` says where the text comes from, for the error message. */
struct pki_recovery_key recovery_key_parse(const char *text,
                                           const char *source);
/* The path "-" is standard input. */
struct pki_recovery_key recovery_key_read(const char *path);

/* Creates the recovery key of a cluster that has not started yet. Writes the
 * public key to a file, which the server imports when it starts. */
struct pki_recovery_key recovery_key_install(const struct machine *m);
void recovery_key_print(const struct pki_recovery_key *key);

#endif
