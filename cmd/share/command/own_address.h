/* Finds the lines that name this machine's own IP address, and that another
 * version of their file lacks, such as keepalived's `unicast_src_ip`. */
#ifndef CMD_SHARE_COMMAND_OWN_ADDRESS_H
#define CMD_SHARE_COMMAND_OWN_ADDRESS_H

#include "lib/base/buf.h"
#include "lib/net/interfaces.h"

/* Whether all[i] is neither a loopback address nor a floating one, which moves
 * between machines. `all` is in the order of interfaces_list(). */
bool own_address_counts(const struct interface_address *all, size_t count,
                        size_t i);

struct address_line {
    size_t number; /* from 1 */
    struct bytes text;
};

/* Finds the first line of `old` in which the address follows other words than
 * in any line of `now`. So `source A` is lost although `now` has `peer A`, and
 * `server A` is kept by `server A backup`. Comments and blanks do not count. */
bool own_address_is_lost(const struct subnet *address, const char *old,
                         const char *now, struct address_line *ret);

#endif
