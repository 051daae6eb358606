#include "admin/status/address_problems.h"

#include "admin/status/address_fault.h"
#include "lib/base/comma_list.h"
#include "lib/base/text.h"
#include "lib/net/interfaces.h"

#define warning(o, ...) overview_add_problem(o, SEVERITY_WARNING, __VA_ARGS__)

/* Lists the addresses of the members with these names, or of all if NULL. */
static const char *list_addresses(const struct overview *o, const char *names,
                                  struct buf *ret)
{
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct machine_row *m = &o->machines[i];
        if (m->is_member && (names == NULL ||
                             comma_list_has(names, m->name, strlen(m->name)))) {
            buf_printf(ret, "%s,", m->address);
        }
    }
    return buf_text(ret);
}

static bool has_problem(const struct overview *o, const char *code)
{
    bool has = false;
    for (size_t i = 0; i < o->problems_count; i++) {
        has |= strcmp(o->problems[i].code, code) == 0;
    }
    return has;
}

static bool explain_own_absence(struct overview *o, const struct machine_row *m)
{
    char ip[NI_MAXHOST];
    if (has_problem(o, "address_gone")) {
        return true;
    }
    if (!address_is_gone(m->address, ip)) {
        return false;
    }
    const struct peer_address dialed = address_dialed(m->address);
    if (strcmp(dialed.host, ip) == 0) {
        warning(o, "address_gone",
                "this machine no longer has the member's address, %s\nrestore "
                "the address, or to use the new one: keelfs move",
                dialed.text);
    } else {
        warning(o, "address_gone",
                "the member's name %s resolves to %s, which this machine does "
                "not have\ncorrect the name's address, and the member follows; "
                "or: keelfs move --address ADDRESS",
                dialed.host, ip);
    }
    return true;
}

bool address_explains_absence(struct overview *o, const struct machine_row *m)
{
    scoped_buf members = {0};
    if (m->address[0] == '\0' || m->has_responded) {
        return false;
    }
    if (m->is_self) {
        return explain_own_absence(o, m);
    }
    /* A member that is down, or a machine that is offline, needs other advice.
     */
    const char *fault =
        m->state != MACHINE_DOWN
            ? address_fault(m->address, list_addresses(o, NULL, &members))
            : NULL;
    if (fault != NULL) {
        warning(o, "address_unusable",
                "%s advertises %s, and %s\ngive it an address that this "
                "machine can reach; on %s: keelfs move --address ADDRESS",
                m->name, m->address, fault, m->name);
    }
    return fault != NULL;
}

static void add_wrong_listener(struct overview *o, const char *advertised,
                               const char *listened)
{
    static const char code[] = "address_not_served";
    if (has_problem(o, code)) {
        return;
    }
    warning(o, code,
            "this member advertises %s, but listens on %s\ncorrect the "
            "setting, or on this machine: keelfs move --address %s",
            advertised, listened, advertised);
}

void address_check_listener(struct overview *o, const char *advertised_urls,
                            const char *listen_urls)
{
    struct peer_addresses advertised, listened;
    struct fault unused;
    if (peer_addresses_parse(advertised_urls, &advertised, &unused) != ST_OK ||
        peer_addresses_parse(listen_urls, &listened, &unused) != ST_OK) {
        return;
    }
    const char *host = advertised.list[0].host;
    bool may_serve = !interfaces_have(host); /* a name, or NAT */
    for (size_t i = 0; i < listened.count; i++) {
        union peer_socket_address at;
        struct subnet ip;
        may_serve |= !peer_address_is_numeric(&listened.list[i], &at) ||
                     peer_address_is_any(&at) ||
                     !subnet_parse(listened.list[i].host, &ip) ||
                     subnet_has(&ip, host);
    }
    if (!may_serve) {
        add_wrong_listener(o, host, listened.list[0].host);
    }
}

bool address_explains_link(struct overview *o, const struct machine_row *m,
                           const char *names, bool is_still_open)
{
    const char *urgency = is_still_open ? "before you restart a member, " : "";
    scoped_buf others = {0};
    struct peer_address advertised;
    struct fault unused;
    if (peer_address_parse(m->address, &advertised, &unused) != ST_OK) {
        return false;
    }
    if (m->is_self && explain_own_absence(o, m)) {
        return true;
    }
    union peer_socket_address at;
    const bool has_name = !peer_address_is_numeric(&advertised, &at) &&
                          strcmp(advertised.host, "localhost") != 0;
    const struct peer_address own =
        address_dialed(m->is_self ? m->address : m->private_address);
    const bool listens_elsewhere =
        own.host[0] != '\0' && strcmp(own.host, advertised.host) != 0;
    if (listens_elsewhere && m->is_self && interfaces_have(advertised.host)) {
        add_wrong_listener(o, advertised.host, own.host);
    } else if (listens_elsewhere) {
        warning(
            o, "link_blocked",
            "%s cannot connect to %s at %s; it listens on %s\n%sforward that "
            "TCP port there and allow it, or if the address is wrong, on "
            "%s: keelfs move --address ADDRESS",
            names, m->name, m->peer_address, own.host, urgency, m->name);
    } else if (ip_is_private(advertised.host) &&
               address_has_public(list_addresses(o, names, &others))) {
        warning(o, "address_unusable",
                "%s cannot connect to %s, which advertises the private address "
                "%s\n%sif it is behind NAT, on %s: keelfs move --address "
                "PUBLIC-ADDRESS; otherwise allow TCP connections to %s",
                names, m->name, advertised.host, urgency, m->name,
                m->peer_address);
    } else if (has_name) {
        warning(
            o, "link_blocked",
            "%s cannot connect to %s at %s\n%son %s, check that %s resolves "
            "to the address that %s has now; if it does, allow TCP "
            "connections to that port, and check the link's MTU",
            names, m->name, m->peer_address, urgency, names, advertised.host,
            m->name);
    } else {
        return false;
    }
    return true;
}
