/* `keelfs mount --pki-dir`: renews the machine's certificate, and follows the
 * cluster's CAs and members.  The machine's key is its proof, so this works
 * after the certificate has expired. */
#ifndef CMD_CTL_SETUP_RENEWAL_H
#define CMD_CTL_SETUP_RENEWAL_H

#include "client/client.h"

/* Renews once, before the mount connects; a failure is only logged.  Returns
 * the members' client URLs, which the caller frees. */
char *renewal_prepare(const char *dir);

struct renewal;
/* Starts a thread that keeps doing so, and gives new members to the client. */
struct renewal *renewal_start(const char *dir, struct loop *loop,
                              struct client *client);
void renewal_stop(struct renewal *r); /* NULL is fine */

#endif
