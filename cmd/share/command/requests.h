/* Has a running share carry out an order, and waits for the outcome. */
#ifndef CMD_SHARE_COMMAND_REQUESTS_H
#define CMD_SHARE_COMMAND_REQUESTS_H

#include "cmd/share/rules/rules.h"
#include "cmd/share/settings.h"

/* Prints where replaced files were saved. If a difference remains, it fails
 * with the share's reason. ORDER_NONE only waits until the share has settled.
 */
enum status orders_give(const struct share_settings *s, enum share_order order,
                        struct fault *reterr) MUST_USE;
/* Waits up to half a minute for a change in progress, because a stop would take
 * it back or leave it unpublished. */
void orders_let_finish(const struct share_settings *s);
/* `keelfs share --reset` and `--publish`: shows what the order would replace,
 * asks unless `is_confirmed`, and gives it. Failures end the process. */
void orders_resolve(const struct share_settings *s, enum share_order order,
                    bool is_confirmed);

#endif
