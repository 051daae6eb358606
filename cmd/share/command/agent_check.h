/* What a deployment's agent asks of this machine's shares. */
#ifndef CMD_SHARE_COMMAND_AGENT_CHECK_H
#define CMD_SHARE_COMMAND_AGENT_CHECK_H

#include "cmd/local/agent_settings.h"

/* Fails if an enabled or running share has the agent's files. That share would
 * publish a release that is still on trial. */
enum status shares_check_agent(const struct agent_settings *agent,
                               struct fault *reterr) MUST_USE;

#endif
