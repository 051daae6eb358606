/* The heartbeats of an ephemeral machine (admin/enroll/ephemeral.c). */
#ifndef CMD_LOCAL_HEARTBEAT_H
#define CMD_LOCAL_HEARTBEAT_H

#include <stdint.h>

/* Sends a heartbeat to every member, if the machine with this PKI directory is
 * ephemeral. Blocks, and returns the seconds until the next one is due. */
int64_t heartbeat_send(const char *dir);

#endif
