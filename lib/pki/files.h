/* The files in a machine's PKI directory. */
#ifndef LIB_PKI_FILES_H
#define LIB_PKI_FILES_H

#define PKI_KEY     "machine.key"
#define PKI_CERT    "machine.crt"
#define PKI_TRUSTED "ca.crt"
/* Only members have this file: the CA's private key, then its certificates. */
#define PKI_CA "ca.key"
/* These files list the members' enrollment addresses and their client URLs,
 * respectively, separated by commas. */
#define PKI_MEMBERS   "members"
#define PKI_ENDPOINTS "endpoints"
/* While this file exists, the member is a learner that must promote itself. */
#define PKI_JOINING "joining"
/* On an ephemeral machine: the seconds of silence after which it is removed. */
#define PKI_EPHEMERAL "ephemeral"
/* A join token that is not yet registered in the cluster is kept in a file
 * whose name is this prefix followed by the token's ID. */
#define PKI_TOKEN "token."
/* The public half of a new recovery key that has not been registered in the
 * cluster yet. */
#define PKI_RECOVERY "recovery.pub"
/* Files used during a join: the CA certificate whose hash is in the token, and
 * a self-signed certificate with which this machine presents its key. */
#define PKI_PINNED      "pinned.crt"
#define PKI_SELF_SIGNED "request.crt"

#endif
