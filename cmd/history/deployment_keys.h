/* Recognizes the keys that deployments maintain (cmd/deploy/README.md). */
#ifndef CMD_HISTORY_DEPLOYMENT_KEYS_H
#define CMD_HISTORY_DEPLOYMENT_KEYS_H

#include "lib/base/bytes.h"

bool key_is_report(struct bytes key);
/* These two also accept the directories that hold only such keys. */
bool key_is_of_deployment(struct bytes key);
bool key_is_among_reports(struct bytes key);
/* Returns the service whose stable release the key sets, or nothing. */
struct bytes key_stable_service(struct bytes key);

#endif
