#include "cmd/mount/mount_health.h"

#include "lib/base/text.h"

/* Returns NULL if the client is connected to a member that has no problem, or
 * only lacks a leader. */
static const char *cause_of(const struct client *client,
                            enum client_reach reach)
{
    switch (reach) {
    case CLIENT_CONNECTED:
    case CLIENT_NO_QUORUM:
        break;
    case CLIENT_CONNECTING:
        return "no member is reachable yet: this mount is connecting";
    case CLIENT_UNREACHABLE:
        return "no member is reachable: start the members, or check the "
               "network";
    case CLIENT_UNTRUSTED_SERVER:
        return "this mount does not trust the member's certificate: check both "
               "machines' clocks, and the mount's CA file";
    case CLIENT_REFUSED_LOGIN:
        return "the cluster refuses this mount's login: check the user name "
               "and password";
    case CLIENT_REFUSED_CERTIFICATE:
    case CLIENT_REFUSED_REVOKED:
        return "the cluster refuses this mount's certificate: renew it, or "
               "check both machines' clocks";
    case CLIENT_REFUSED_PERMISSION:
        return "the cluster denies this mount access: check the roles of the "
               "mount's user";
    }
    return client_member_error(client);
}

void mount_health(const struct client *client, struct renewal *renewal,
                  struct buf *to)
{
    const char *detail;
    const enum client_reach reach = client_reach(client, &detail);
    const char *cause = cause_of(client, reach);
    if (renewal != NULL && reach != CLIENT_CONNECTED &&
        renewal_is_denied(renewal)) {
        buf_puts(to, "this machine was removed from the cluster, or the "
                     "cluster was restored from a backup that lacks it: run "
                     "'keelfs leave', and join again with a new token\n");
    } else if (cause != NULL) {
        const size_t start = to->size;
        buf_printf(to, detail[0] != '\0' ? "%s (%s)" : "%s%s", cause, detail);
        /* Replace control characters, because the text may come from a
         * server. */
        for (size_t i = start; i < to->size; i++) {
            to->data[i] = to->data[i] < ' ' ? '?' : to->data[i];
        }
        buf_append_byte(to, '\n');
    }
}
