#include "cmd/setup/nat_check.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/ctl/message.h"

#define REQUEST_MS 30000

enum outcome { OUTCOME_UNKNOWN, OUTCOME_ARRIVED, OUTCOME_LOST };

/* Another machine may have the same private address, so only a connection that
 * arrives here counts. */
static enum outcome try_target(const struct provision *i, const char *contact,
                               const struct buf *request, const char *target)
{
    scoped_buf body = {0}, response = {0};
    struct fault why;
    const int fd = address_listen(i->address.listen, i->port + 1, &why);
    if (fd < 0) {
        return OUTCOME_UNKNOWN;
    }
    buf_append(&body, buf_bytes(request));
    fields_set(&body, "host", target);
    const enum status st =
        pki_ask(contact,
                &(struct pki_request){.dir = i->machine.pki,
                                      .cert = PKI_SELF_SIGNED,
                                      .trusted = PKI_PINNED,
                                      .operation = "reach",
                                      .body = buf_bytes(&body),
                                      .timeout_ms = REQUEST_MS},
                &response, &why);
    const int connection = accept4(fd, NULL, NULL, SOCK_CLOEXEC);
    if (connection >= 0) {
        (void)close(connection);
    }
    (void)close(fd);
    return st != ST_OK       ? OUTCOME_UNKNOWN
           : connection >= 0 ? OUTCOME_ARRIVED
                             : OUTCOME_LOST;
}

void nat_check(struct provision *i, const char *contact, const char *seen,
               const struct buf *request)
{
    struct member_address *a = &i->address;
    if (try_target(i, contact, request, a->host) != OUTCOME_LOST) {
        return;
    }
    if (try_target(i, contact, request, seen) != OUTCOME_ARRIVED) {
        ctl_fail(CTL_ERROR,
                 "this machine is behind NAT: it has the address %s, the "
                 "members see it as %s, and they can connect to neither. "
                 "Forward TCP ports %" PRId64 " to %" PRId64 " to this "
                 "machine, or give the address that leads here with --address. "
                 "A mount-only machine needs no open port",
                 a->host, seen, i->port, i->port + 2);
    }
    (void)printf("This machine is behind NAT, and uses its public address %s. "
                 "To change it later, run 'keelfs move --address'.\n",
                 seen);
    (void)snprintf(a->host, sizeof a->host, "%s", seen);
}
