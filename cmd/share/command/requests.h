/* Has a running share carry out a request, and waits for the outcome. */
#ifndef CMD_SHARE_COMMAND_REQUESTS_H
#define CMD_SHARE_COMMAND_REQUESTS_H

#include "cmd/share/rules/rules.h"
#include "cmd/share/settings.h"

/* Prints where replaced files were saved. If a difference remains, it fails
 * with the share's reason. REQUEST_NONE only waits until the share has settled.
 */
enum status requests_send(const struct share_settings *s,
                          enum share_request request,
                          struct fault *reterr) MUST_USE;
/* Waits up to half a minute for a change in progress, because a stop would take
 * it back or leave it unpublished. */
void requests_let_finish(const struct share_settings *s);
/* `keelfs share --reset` and `--publish`: shows what the request would replace,
 * asks unless `is_confirmed`, and sends it. Failures end the process. */
void requests_resolve(const struct share_settings *s,
                      enum share_request request, bool is_confirmed);
/* `keelfs share --pause`: returns once the share no longer publishes or
 * installs anything. Failures end the process. */
void requests_pause(const struct share_settings *s);
/* `keelfs share --diff`: shows what --publish would change in the cluster. */
void requests_show_diff(const struct share_settings *s);

#endif
