#include "cmd/setup/address_choice.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/enroll/route_search.h"
#include "cmd/ctl/message.h"
#include "lib/base/text.h"
#include "lib/net/interfaces.h"
#include "lib/net/lookup.h"
#include "lib/pki/fields.h"
#include "lib/pki/request.h"
#include "lib/pki/token.h"

#define LOOKUP_MS  60000
#define OTHERS_MAX 4 /* that a message lists */

static void set_host(char to[NI_MAXHOST], const char *host)
{
    (void)snprintf(to, NI_MAXHOST, "%s", host);
}

/* --- flags and settings --- */

bool address_is_selector(const char *value)
{
    struct subnet unused;
    return strchr(value, '/') != NULL
               ? subnet_parse(value, &unused)
               : strchr(value, ':') == NULL && if_nametoindex(value) != 0;
}

static void read_flag(const struct args *a, const char *flag,
                      char ret[NI_MAXHOST])
{
    const char *value = args_text(a, flag);
    const size_t size = strlen(value);
    const size_t brackets =
        size > 2 && value[0] == '[' && value[size - 1] == ']';
    struct subnet unused;
    (void)snprintf(ret, NI_MAXHOST, "%.*s", (int)(size - 2 * brackets),
                   value + brackets);
    /* The resolver would take a typo such as 10.0.1 for an address. */
    const bool is_meant_as_ip =
        strchr(ret, ':') != NULL || ret[strspn(ret, "0123456789.")] == '\0';
    const bool is_host = pki_is_host(ret) && strspn(ret, "0.:") < strlen(ret) &&
                         !ip_is_for_many(ret) &&
                         (!is_meant_as_ip || subnet_parse(ret, &unused));
    if (size > 0 && !is_host && !address_is_selector(ret)) {
        ctl_fail(CTL_BAD_ARGS,
                 "--%s '%s' is not valid: give the IP address or host name at "
                 "which other machines can reach this machine, an interface, "
                 "or a subnet such as 10.0.0.0/24",
                 flag, value);
    }
}

struct member_address address_read_flags(const struct args *a)
{
    struct member_address ret = {.is_forwarded = false};
    read_flag(a, "address", ret.host);
    read_flag(a, "listen", ret.listen);
    return ret;
}

bool address_read_settings(const struct buf *settings,
                           struct member_address *ret, int64_t *ret_port)
{
    struct peer_addresses urls;
    union peer_socket_address at;
    struct fault unused;
    if (peer_addresses_parse(
            fields_get(settings, "ETCD_INITIAL_ADVERTISE_PEER_URLS"), &urls,
            &unused) != ST_OK) {
        return false;
    }
    set_host(ret->host, urls.list[0].host);
    *ret_port = strtol(urls.list[0].port, NULL, 10) - 1;
    const bool has_own =
        peer_addresses_parse(fields_get(settings, "ETCD_LISTEN_PEER_URLS"),
                             &urls, &unused) == ST_OK &&
        peer_address_is_numeric(&urls.list[0], &at) &&
        !peer_address_is_any(&at);
    set_host(ret->listen, has_own ? urls.list[0].host : ret->host);
    ret->is_forwarded = address_is_translated(ret);
    return true;
}

/* --- choosing among this machine's addresses --- */

struct search {
    struct interface_address *all;
    size_t count;
    const char *selector; /* an interface or a subnet, or "" */
    const char *source;
    int family; /* the preferred one */
};

static bool selects(const char *selector, const struct interface_address *a)
{
    struct subnet subnet;
    return subnet_parse(selector, &subnet)
               ? subnet_has(&subnet, a->text)
               : strcmp(selector, a->interface) == 0;
}

static bool is_candidate(const struct search *s,
                         const struct interface_address *a)
{
    return !a->is_unfit &&
           (s->selector[0] != '\0' ? selects(s->selector, a) : !a->is_loopback);
}

static bool has_host_prefix(const struct interface_address *a)
{
    return a->subnet.prefix_bits == (a->subnet.family == AF_INET ? 32 : 128);
}

/* Failover tools add an address without a subnet beside the machine's own. */
static bool seems_floating(const struct search *s,
                           const struct interface_address *a)
{
    bool has_other = false;
    for (const struct interface_address *b = s->all; b < s->all + s->count;
         b++) {
        has_other |= strcmp(a->interface, b->interface) == 0 && !b->is_unfit &&
                     !b->is_loopback && a->subnet.family == b->subnet.family &&
                     !has_host_prefix(b);
    }
    return has_other && has_host_prefix(a);
}

static const struct interface_address *find_source(const struct search *s)
{
    for (const struct interface_address *a = s->all; a < s->all + s->count;
         a++) {
        const size_t size = strcspn(s->source, "%");
        if (size == strlen(a->text) && memcmp(s->source, a->text, size) == 0) {
            return a;
        }
    }
    return NULL;
}

/* Ranks the interface and family. Each criterion outweighs all later ones. */
static int rank_link(const struct search *s, const struct interface_address *a)
{
    const struct interface_address *source = find_source(s);
    const bool leads_to_member = source != NULL &&
                                 source->subnet.family == a->subnet.family &&
                                 strcmp(source->interface, a->interface) == 0;
    const bool is_self_assigned = strncmp(a->text, "169.254.", 8) == 0;
    const bool criteria[] = {leads_to_member, !is_self_assigned,
                             a->has_default_route,
                             a->subnet.family == s->family, a->has_carrier};
    int rank = 0;
    for (size_t i = 0; i < count_of(criteria); i++) {
        rank = 2 * rank + criteria[i];
    }
    return rank;
}

/* `ip address` prints an address with its subnet, as in 10.0.0.7/24. */
static bool is_spelled_out(const char *selector,
                           const struct interface_address *a)
{
    struct subnet subnet;
    return subnet_parse(selector, &subnet) &&
           memcmp(subnet.bytes, a->subnet.bytes, sizeof subnet.bytes) == 0;
}

/* For IPv6, the kernel's source is often the newest address, which is no sign
 * that it will stay. */
static int rank_of(const struct search *s, const struct interface_address *a)
{
    const struct interface_address *source = find_source(s);
    const bool is_floating = seems_floating(s, a);
    const bool is_source =
        a == source && (a->subnet.family == AF_INET || !is_floating);
    const bool is_in_its_subnet =
        source != NULL && subnet_has(&a->subnet, source->text);
    const bool is_default_source =
        a->is_default_source && a->subnet.family == AF_INET;
    return 16 * rank_link(s, a) + 8 * is_source + 4 * !is_floating +
           2 * is_in_its_subnet + is_default_source;
}

/* Of equals, the oldest wins: an interface lists IPv4 addresses from the oldest
 * on, and IPv6 addresses from the newest on. */
static const struct interface_address *find_best(const struct search *s)
{
    const struct interface_address *best = NULL;
    for (const struct interface_address *a = s->all; a < s->all + s->count;
         a++) {
        const bool is_older = best != NULL && a->subnet.family == AF_INET6 &&
                              strcmp(a->interface, best->interface) == 0;
        if (is_candidate(s, a) && is_spelled_out(s->selector, a)) {
            return a;
        }
        if (is_candidate(s, a) &&
            (best == NULL || rank_of(s, a) + is_older > rank_of(s, best))) {
            best = a;
        }
    }
    return best;
}

/* Lists the other candidates. Returns true if one of them is on another
 * interface that is just as likely to be the right one. */
static bool list_others(const struct search *s,
                        const struct interface_address *best, struct buf *to)
{
    size_t count = 0;
    bool has_rival = false;
    for (const struct interface_address *a = s->all; a < s->all + s->count;
         a++) {
        if (!is_candidate(s, a) || strcmp(a->text, best->text) == 0) {
            continue;
        }
        has_rival |= rank_link(s, a) == rank_link(s, best) &&
                     strcmp(a->interface, best->interface) != 0;
        if (count++ < OTHERS_MAX) {
            buf_printf(to, "%s%s (%s)", count > 1 ? ", " : "", a->text,
                       a->interface);
        }
    }
    if (count > OTHERS_MAX) {
        buf_printf(to, " and %zu more", count - OTHERS_MAX);
    }
    return has_rival;
}

/* Replaces `value`, which is the flag's selector or "", with an address. */
static void choose_own(const char *flag, char value[NI_MAXHOST],
                       const char *source, int family)
{
    struct search s = {.selector = value, .source = source, .family = family};
    scoped_buf others = {0};
    s.count = interfaces_list(&s.all);
    const struct interface_address *found = find_source(&s);
    const bool is_unlisted = source[0] != '\0' && found == NULL;
    if (value[0] == '\0' &&
        (is_unlisted || (found != NULL && found->is_loopback))) {
        set_host(value, source);
        free(s.all);
        return;
    }
    const struct interface_address *best = find_best(&s);
    if (best == NULL && value[0] != '\0') {
        ctl_fail(CTL_BAD_ARGS,
                 "--%s %s matches no permanent address of this machine: see "
                 "'ip address'",
                 flag, value);
    }
    if (best == NULL) {
        ctl_fail(CTL_BAD_ARGS,
                 "cannot detect the address at which other machines can reach "
                 "this machine: set it with --%s",
                 flag);
    }
    if (list_others(&s, best, &others) && !best->has_default_route) {
        ctl_fail(CTL_BAD_ARGS,
                 "cannot detect the address at which other machines can reach "
                 "this machine, which has %s (%s), %s: choose one with --%s",
                 best->text, best->interface, buf_text(&others), flag);
    }
    if (others.size > 0) {
        (void)printf("Using the address %s (%s). This machine also has %s.\nTo "
                     "change it later, run 'keelfs move --%s' with an address, "
                     "an interface or a subnet.\n",
                     best->text, best->interface, buf_text(&others), flag);
    }
    set_host(value, best->text);
    free(s.all);
}

static bool resolve(const char *host, int64_t port,
                    union peer_socket_address *ret, struct fault *reterr)
{
    struct peer_address address = {.secure = false};
    (void)snprintf(address.host, sizeof address.host, "%.255s", host);
    (void)snprintf(address.port, sizeof address.port, "%u", (uint16_t)port);
    return lookup_now(&address, LOOKUP_MS, ret, reterr) == ST_OK;
}

static void fail_as_foreign(const char *host, const char *ip)
{
    ctl_fail(CTL_ERROR,
             "cannot listen on %s: this machine does not have the address %s; "
             "give one of its addresses, or add --listen if that one is "
             "forwarded here",
             host, ip);
}

/* Fills in `listen`. NAT is assumed only in its usual form, a public address in
 * front of a private one. Any other address that this machine lacks is more
 * likely a typo, or has not been configured yet. */
static void choose_listener(struct member_address *a, const char *source)
{
    union peer_socket_address at;
    struct fault why;
    char ip[NI_MAXHOST];
    if (!resolve(a->host, 0, &at, &why)) {
        ctl_fail(CTL_ERROR,
                 "--address is neither an interface nor a known host name: %s",
                 why.text);
    }
    lookup_write_ip(&at, ip);
    if (!peer_address_is_missing(&at)) {
        set_host(a->listen, a->host);
        return;
    }
    if (!a->is_forwarded && (ip_is_private(ip) || interfaces_adjoin(ip))) {
        fail_as_foreign(a->host, ip);
    }
    choose_own("listen", a->listen, source, at.any.sa_family);
    if (!a->is_forwarded && !ip_is_private(a->listen)) {
        fail_as_foreign(a->host, ip);
    }
}

void address_choose(struct member_address *a, const char *source)
{
    if (a->listen[0] != '\0' && address_is_selector(a->listen)) {
        choose_own("listen", a->listen, source, AF_INET);
    }
    if (a->host[0] == '\0' && a->listen[0] != '\0') {
        set_host(a->host, a->listen);
    } else if (a->host[0] == '\0' || address_is_selector(a->host)) {
        choose_own("address", a->host, source, AF_INET);
    }
    if (a->listen[0] == '\0') {
        choose_listener(a, source);
    }
}

bool address_matches(const char *value, const char *host)
{
    struct interface_address *all;
    bool matches = strcmp(value, host) == 0;
    const size_t count = interfaces_list(&all);
    for (size_t i = 0; i < count; i++) {
        matches |= selects(value, &all[i]) && strcmp(all[i].text, host) == 0;
    }
    free(all);
    return matches;
}

/* --- using the chosen addresses --- */

bool address_is_translated(const struct member_address *a)
{
    return strcmp(a->host, a->listen) != 0;
}

void address_print_forwarding(const struct member_address *a, int64_t port)
{
    union peer_socket_address at;
    struct fault unused;
    if (address_is_translated(a)) {
        (void)printf("The member listens on %s. TCP ports %" PRId64
                     " to %" PRId64 " of %s must be forwarded there.\n",
                     a->listen, port, port + 2, a->host);
    } else if (resolve(a->host, 0, &at, &unused) &&
               lookup_is_placeholder(a->host, &at)) {
        (void)printf("The member listens on all addresses, because /etc/hosts "
                     "maps %s to " DEBIAN_OWN_ADDRESS ".\nTo use only one, run "
                     "'keelfs move --listen ADDRESS'.\n",
                     a->host);
    }
}

void address_write_contacts(const struct member_address *a, int64_t port,
                            struct buf *to)
{
    pki_write_address(a->host, port + 2, to);
    if (address_is_translated(a)) { /* for machines behind the same NAT */
        buf_puts(to, ",");
        pki_write_address(a->listen, port + 2, to);
    }
}

void address_store_route(const struct member_address *a, int64_t port,
                         const char *pki)
{
    scoped_buf advertised = {0}, actual = {0};
    struct fault why;
    pki_write_address(a->host, port + 2, &advertised);
    pki_write_address(a->listen, port + 2, &actual);
    ctl_check(route_set(pki, buf_text(&advertised), buf_text(&actual), &why),
              &why);
}

int address_listen(const char *host, int64_t port, struct fault *reterr)
{
    const int on = 1;
    union peer_socket_address at;
    if (!resolve(host, port, &at, reterr)) {
        return -1;
    }
    if (lookup_is_placeholder(host, &at)) {
        at.v4.sin_addr.s_addr = INADDR_ANY;
    }
    const int fd =
        socket(at.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 &&
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
        bind(fd, &at.any, peer_address_size(&at)) == 0 && listen(fd, 4) == 0) {
        return fd;
    }
    peer_why(reterr, "%s", strerror(errno));
    if (fd >= 0) {
        (void)close(fd);
    }
    return -1;
}

bool address_is_free(const char *host, int64_t port, struct fault *reterr)
{
    const int fd = address_listen(host, port, reterr);
    return fd >= 0 && close(fd) == 0;
}
