#include "cmd/setup/nat_check.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "lib/base/text.h"
#include "lib/pki/copy.h"
#include "lib/pki/survey.h"

#define REQUEST_MS 30000

enum outcome { OUTCOME_UNKNOWN, OUTCOME_ARRIVED, OUTCOME_LOST };

/* Closes the listener, and returns whether a connection was waiting there. */
static bool has_had_connection(int listener)
{
    const int connection = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    if (connection >= 0) {
        (void)close(connection);
    }
    (void)close(listener);
    return connection >= 0;
}

/* --- a machine that joins --- */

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
    const bool has_arrived = has_had_connection(fd);
    return st != ST_OK   ? OUTCOME_UNKNOWN
           : has_arrived ? OUTCOME_ARRIVED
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

/* --- a member that moves --- */

/* The running server answers if it has the port. Otherwise this process
 * listens, and sees the connection arrive. */
static enum outcome try_new_address(const struct machine *m,
                                    const struct member_address *a,
                                    int64_t port, const char *others)
{
    char id[PKI_ID_SIZE], site[PKI_HASH_SIZE];
    scoped_buf url = {0}, request = {0};
    struct pki_survey all;
    struct fault unused;
    machine_id(m->pki, id);
    pki_site(m->pki, site);
    buf_puts(&url, "https://");
    pki_write_address(a->host, port + 1, &url);
    fields_set(&request, "id", id);
    fields_set(&request, "site", site);
    fields_set(&request, "url", buf_text(&url));
    const int fd = address_listen(a->listen, port + 2, &unused);
    pki_survey(others,
               &(struct pki_request){.dir = m->pki,
                                     .operation = "try-address",
                                     .body = buf_bytes(&request),
                                     .timeout_ms = REQUEST_MS},
               &all);
    bool has_arrived = fd >= 0 && has_had_connection(fd), was_tried = false;
    for (const struct pki_reply *r = all.replies; r < all.replies + all.count;
         r++) {
        was_tried |= r->status == ST_OK;
        has_arrived |= fields_number(&r->response, "reached") != 0;
    }
    pki_survey_fini(&all);
    return has_arrived ? OUTCOME_ARRIVED
           : was_tried ? OUTCOME_LOST
                       : OUTCOME_UNKNOWN;
}

void nat_check_move(const struct machine *m, const struct member_address *a,
                    int64_t port, const char *others)
{
    const enum outcome outcome = try_new_address(m, a, port, others);
    if (outcome != OUTCOME_ARRIVED) {
        ctl_fail(CTL_ERROR,
                 "this machine does not have the address %s, and %s. Check it "
                 "for a typo, and forward TCP ports %" PRId64 " to %" PRId64
                 " to %s. To use it anyway, for example if it works only from "
                 "outside the members' network, add --listen %s",
                 a->host,
                 outcome == OUTCOME_LOST
                     ? "no other member reaches this machine there"
                     : "no other member could try it",
                 port, port + 2, a->listen, a->listen);
    }
}
