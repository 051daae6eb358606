/* What a new share takes from the cluster's definition. */
#ifndef CMD_SHARE_COMMAND_ADOPTION_H
#define CMD_SHARE_COMMAND_ADOPTION_H

#include "cmd/flags/args.h"
#include "cmd/share/cluster/definition.h"

/* `s` has the paths that were typed or found, and `d` is their definition. This
 * shows what the other machines have, may ask, and sets the variables to take
 * in *ret (fields.h). The typed flags are to be applied afterwards. It ends the
 * process if the share must not be set up. */
void adoption_choose(const struct args *a, const struct share_settings *s,
                     const struct definition *d, struct buf *ret);

#endif
