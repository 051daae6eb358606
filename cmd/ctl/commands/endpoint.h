/* What the `endpoint` commands share with `alarm`, `defrag` and `move-leader`.
 */
#ifndef CMD_CTL_COMMANDS_ENDPOINT_H
#define CMD_CTL_COMMANDS_ENDPOINT_H

#include "cmd/ctl/rpc.h"

/* Starts the session. With --cluster, its endpoints are all members. */
void endpoint_begin(const struct args *a);
bool endpoint_is_leader(const Etcdserverpb__StatusResponse *r);
const char *endpoint_alarm_name(Etcdserverpb__AlarmType type);
/* Formats a duration as etcdctl does, such as "1.5ms". */
void endpoint_duration(int64_t ns, char ret[32]);

#endif
