/* `keelfs mount --pki-dir`: renews the machine's certificate, and follows the
 * cluster's CAs and members.  The machine's key is its proof, so this works
 * after the certificate has expired. */
#ifndef CMD_CTL_SETUP_RENEWAL_H
#define CMD_CTL_SETUP_RENEWAL_H

#include "client/client.h"

/* If `renews`, renews once before the mount connects; a failure is only logged.
 * Returns the members' client URLs, which the caller frees. */
char *renewal_prepare(const char *dir, bool renews);

struct renewal;
/* Starts a thread that keeps doing so, and gives new members to the client. */
struct renewal *renewal_start(const char *dir, struct loop *loop,
                              struct client *client);
/* Whether the cluster has refused the machine in the last attempt. */
bool renewal_is_denied(struct renewal *r);
/* Ends the pause before the next attempt. */
void renewal_hurry(struct renewal *r);
void renewal_stop(struct renewal *r); /* NULL is fine */

#endif
