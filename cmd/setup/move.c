/* `keelfs move` puts a member's new address into its settings, and restarts it.
 * The server then issues its certificate and updates the member list
 * (admin/enroll/relocation.c).  On any machine, the command also records
 * where another member is now. */

#include "cmd/setup/move.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/enroll/enroll.h"
#include "admin/enroll/route_search.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/message.h"
#include "cmd/local/cert_renewal.h"
#include "cmd/local/clone_check.h"
#include "cmd/local/units.h"
#include "cmd/setup/firewall.h"
#include "cmd/setup/nat_check.h"
#include "lib/base/text.h"
#include "lib/net/interfaces.h"
#include "lib/net/peer/peer_address.h"
#include "lib/pki/copy.h"
#include "lib/pki/survey.h"

const struct ctl_flag ctl_move_flags[] = {
    ADDRESS_FLAGS("the present one if this machine still has it, or else "
                  "detected automatically"),
    {"port", 0, CTL_COUNT, "0",
     "Serve clients on this port, other members on this port + 1, and 'keelfs "
     "join' on this port + 2; default: the present ports"},
    {"member", 0, CTL_TEXT, "",
     "<ADDRESS> Find the cluster through the member at this address, if the "
     "other members have moved too"},
    {"timeout", 0, CTL_TIME, "1m",
     "Wait at most this long for the cluster to record the new address"},
    {0},
};

struct place {
    struct member_address address;
    int64_t port; /* the client port, the first of the member's three */
};

/* --- rewriting the addresses in the settings --- */

static const char *const url_settings[] = {
    "ETCD_LISTEN_CLIENT_URLS", "ETCD_ADVERTISE_CLIENT_URLS",
    "ETCD_LISTEN_PEER_URLS", "ETCD_INITIAL_ADVERTISE_PEER_URLS",
    "ETCDCTL_ENDPOINTS"};

static struct place read_place(const struct machine *m,
                               const struct buf *settings)
{
    struct place p;
    if (!fields_has(settings, "ETCD_CONFIG_FILE", "")) {
        ctl_fail(
            CTL_ERROR,
            "this member's addresses are in '%s', which this command cannot "
            "edit: change them there and in '%s/%s', then restart the member",
            fields_get(settings, "ETCD_CONFIG_FILE"), m->etc, CLIENT_SETTINGS);
    }
    for (size_t i = 0; i < count_of(url_settings); i++) {
        if (settings_override(m, url_settings[i]) != NULL) {
            ctl_fail(CTL_ERROR,
                     "'%s/etc/default/keelfs' or a drop-in overrides %s: move "
                     "that line to "
                     "'%s/%s', then run this command again",
                     m->root, url_settings[i], m->etc, MEMBER_SETTINGS);
        }
    }
    if (!address_read_settings(settings, &p.address, &p.port)) {
        ctl_fail(CTL_ERROR, "cannot read this member's address from '%s/%s'",
                 m->etc, MEMBER_SETTINGS);
    }
    return p;
}

/* Replaces the old host and ports in a list of URLs. Other URLs that an
 * administrator has added, such as one for localhost, keep their host. */
static void move_urls(char *urls, bool is_advertised, const struct place *from,
                      const struct place *to, struct buf *ret)
{
    const char *host = is_advertised ? to->address.host : to->address.listen;
    for (char *url; (url = strsep(&urls, ",")) != NULL;) {
        struct peer_address old;
        struct fault why;
        buf_puts(ret, ret->size > 0 ? "," : "");
        if (peer_address_parse(url, &old, &why) != ST_OK || !old.secure ||
            old.path[0] != '\0') {
            buf_puts(ret, url);
            continue;
        }
        const int64_t port = strtol(old.port, NULL, 10);
        const bool is_ours = port == from->port || port == from->port + 1;
        const bool has_old_host =
            strcmp(old.host, from->address.host) == 0 ||
            (!is_advertised && strcmp(old.host, from->address.listen) == 0);
        buf_puts(ret, "https://");
        pki_write_address(has_old_host ? host : old.host,
                          is_ours ? port - from->port + to->port : port, ret);
    }
}

static void move_settings(const struct machine *m, enum settings_view view,
                          const struct place *from, const struct place *to)
{
    scoped_buf settings = {0}, changes = {0}, urls = {0};
    struct fault why;
    (void)settings_read(m, view, &settings);
    for (size_t i = 0; i < count_of(url_settings); i++) {
        char *old = strdup(fields_get(&settings, url_settings[i]));
        buf_clear(&urls);
        move_urls(old, strstr(url_settings[i], "ADVERTISE") != NULL, from, to,
                  &urls);
        fields_set(&changes, url_settings[i], buf_text(&urls));
        free(old);
    }
    ctl_check(settings_change(m,
                              view == SETTINGS_CLIENT ? CLIENT_SETTINGS
                                                      : MEMBER_SETTINGS,
                              &changes, &why),
              &why);
}

/* Writes the member's settings last: the old address is read from them, so an
 * interrupted move can be repeated. */
static void move_files(const struct machine *m, const struct place *from,
                       const struct place *to)
{
    address_store_route(&to->address, to->port, m->pki);
    move_settings(m, SETTINGS_CLIENT, from, to);
    move_settings(m, SETTINGS_JOINED, from, to);
}

/* --- contacting the other members --- */

/* Puts the address first in the file that lists the members. The service
 * rewrites that file once it has reached the cluster. */
static void add_contact(const struct machine *m, const char *address)
{
    scoped_buf old = {0}, list = {0};
    struct fault why;
    ctl_check(file_read(m->pki, PKI_MEMBERS, &old, &why), &why);
    buf_puts(&list, address);
    for (char *rest = (char *)old.data, *other;
         (other = strsep(&rest, ",\n")) != NULL;) {
        if (other[0] != '\0' && strcmp(other, address) != 0) {
            buf_printf(&list, ",%s", other);
        }
    }
    machine_write(m->pki, PKI_MEMBERS, 0644, buf_text(&list));
}

/* Ends the process unless a member of this cluster responds at `address`.
 * Writes the connection's source address to `ret_local`. */
static void check_contact(const struct machine *m, const char *address,
                          char ret_local[NI_MAXHOST])
{
    struct pki_request q = {
        .dir = m->pki, .operation = "ca", .timeout_ms = 15000};
    scoped_buf response = {0};
    struct fault why;
    if (pki_ask(address, &q, &response, &why) != ST_OK) {
        ctl_fail(CTL_ERROR,
                 "no member of this cluster responds at --member: %s; run "
                 "'keelfs move' on that member first, and give the port on "
                 "which it accepts 'keelfs join' (2381 by default)",
                 why.text);
    }
    (void)snprintf(ret_local, NI_MAXHOST, "%s", q.local_host);
}

/* Returns true if this member and the ones that respond can be a quorum. Lists
 * the addresses of the latter in `ret_others`. */
static bool expects_quorum(const struct machine *m, const char *list,
                           const char *contact, struct buf *ret_others)
{
    char id[PKI_ID_SIZE];
    scoped_buf addresses = {0}, responders = {0};
    struct pki_survey all;
    size_t members = 1, running = 1;
    for (const char *at = list; (at = strchr(at, ',')) != NULL; at++) {
        members++;
    }
    machine_id(m->pki, id);
    fields_set(&responders, id, "true");
    buf_printf(&addresses, "%s,%s", list, contact);
    pki_survey(buf_text(&addresses),
               &(struct pki_request){.dir = m->pki,
                                     .operation = "site",
                                     .timeout_ms = PKI_SITE_MS},
               &all);
    for (size_t i = 0; i < all.count; i++) {
        const struct pki_reply *r = &all.replies[i];
        const char *other =
            r->status == ST_OK ? fields_get(&r->response, "id") : r->address;
        if (r->status != ST_IO && fields_has(&responders, other, "")) {
            fields_set(&responders, other, "true");
            buf_printf(ret_others, "%s,", r->address);
            running++;
        }
    }
    pki_survey_fini(&all);
    return running > members / 2;
}

/* --- moving a member --- */

/* Ends the process unless the member can listen at the new address. Ports that
 * the running server still holds, perhaps on all addresses, are not tested. */
static void check_place(const struct place *from, const struct place *to,
                        bool is_running)
{
    struct fault why;
    if (to->port > UINT16_MAX - 2) {
        ctl_fail(CTL_BAD_ARGS, "--port must be from 1 to %d", UINT16_MAX - 2);
    }
    for (int64_t port = to->port; port < to->port + 3; port++) {
        const bool is_own =
            is_running && port >= from->port && port < from->port + 3;
        if (!address_is_free(to->address.listen, is_own ? 0 : port, &why)) {
            ctl_fail(CTL_ERROR,
                     "cannot listen on %s, port %" PRId64 ": %s; give an "
                     "address that this machine has, or another --port",
                     to->address.listen, port, why.text);
        }
    }
}

/* Polls the local server's status until `field` is nonzero, ignoring a server
 * that started before `since_ms`. Returns false on timeout. */
static bool wait_for_field(const struct machine *m, const char *field,
                           int64_t since_ms, int64_t timeout_ms)
{
    scoped_buf response = {0};
    struct fault why;
    bool is_set = false;
    while (!is_set && loop_now_ns() / 1000000 < since_ms + timeout_ms) {
        machine_sleep_ms(RETRY_MS);
        is_set = machine_request(m, "status", &(struct buf){0}, &response,
                                 &why) == ST_OK &&
                 fields_number(&response, "started") >= since_ms &&
                 fields_number(&response, field) != 0;
    }
    return is_set;
}

/* Restarts the member. With `waits`, also waits until the cluster has recorded
 * the new address. That needs a quorum, which the first of several members to
 * move does not have. */
static void restart(const struct machine *m, bool waits, int64_t timeout_ms)
{
    const char *unit = machine_unit(true);
    const int64_t now_ms = loop_now_ns() / 1000000;
    (void)fflush(stdout);
    if (!systemctl("restart", "--no-block", unit)) {
        ctl_fail(CTL_ERROR, "cannot restart %s: see 'systemctl status %s'",
                 unit, unit);
    }
    if (!wait_for_field(m, waits ? "settled" : "started", now_ms, timeout_ms)) {
        ctl_fail(CTL_ERROR,
                 "the cluster has not recorded the new address yet, and this "
                 "member keeps trying: 'journalctl -u keelfs' shows the cause");
    }
    (void)puts(waits ? "The cluster has recorded the new address."
                     : "The member is running, and waits for a quorum.");
}

/* What the flags leave open stays as it is, if that still works. A public
 * address stays even if the machine's own address has changed. */
static struct member_address choose_address(const struct member_address *old,
                                            struct member_address to,
                                            const char *source)
{
    struct subnet ip;
    struct fault unused;
    const bool still_listens = address_is_free(old->listen, 0, &unused);
    if (to.host[0] == '\0' && to.listen[0] == '\0' && still_listens) {
        (void)printf("This machine still has the address %s.\n", old->listen);
        return *old;
    }
    const bool is_named = !subnet_parse(old->host, &ip);
    if (to.host[0] == '\0' &&
        (address_is_translated(old) || (is_named && to.listen[0] != '\0'))) {
        memcpy(to.host, old->host, sizeof to.host);
        to.is_forwarded = old->is_forwarded;
    }
    /* A member that gets a public address stays on its interface. */
    const bool stays = to.listen[0] == '\0' && !address_is_selector(to.host) &&
                       still_listens && subnet_parse(old->listen, &ip) &&
                       !ip_is_loopback(old->listen);
    address_choose(&to, stays ? old->listen : source);
    return to;
}

static void move_member(const struct machine *m, const struct args *a,
                        const char *contact, const char *local_host)
{
    scoped_buf settings = {0}, members = {0}, address = {0}, others = {0};
    struct fault why;
    ctl_check(file_read(m->pki, PKI_MEMBERS, &members, &why), &why);
    (void)settings_read(m, SETTINGS_EFFECTIVE, &settings);
    const struct place from = read_place(m, &settings);
    const char *data = fields_get(&settings, "ETCD_DATA_DIR");
    if (machine_is_empty(data)) {
        ctl_fail(CTL_ERROR,
                 "the data directory '%s' is empty: mount its disk. If this "
                 "member has never started, run 'keelfs leave', and set it up "
                 "again at its new address",
                 data);
    }
    struct place to = from;
    to.port = args_int(a, "port") > 0 ? args_int(a, "port") : from.port;
    to.address =
        choose_address(&from.address, address_read_flags(a), local_host);
    check_place(&from, &to, enroll_is_running(data));
    const bool has_quorum =
        expects_quorum(m, buf_text(&members), contact, &others);
    const bool has_new_public_address =
        address_is_translated(&to.address) &&
        strcmp(to.address.host, from.address.host) != 0;
    /* Without another running member, a typo cannot cost a quorum. */
    if (has_new_public_address && others.size > 0 && !args_given(a, "listen")) {
        nat_check_move(m, &to.address, to.port, buf_text(&others));
    }
    if (contact[0] != '\0') {
        (void)route_search(m->pki, contact); /* the server repeats it */
        add_contact(m, contact);
    }
    move_files(m, &from, &to);
    (void)printf("This member's address is %s, with the ports %" PRId64
                 " to %" PRId64 ".\n",
                 to.address.host, to.port, to.port + 2);
    address_print_forwarding(&to.address, to.port);
    if (m->has_systemd) {
        restart(m, has_quorum, args_ms(a, "timeout"));
    } else {
        (void)puts("This machine does not run systemd. Restart the server, "
                   "which then reports the address to the cluster.");
    }
    pki_write_address(to.address.host, to.port + 2, &address);
    if (!has_quorum || strchr(buf_text(&members), ',') == NULL) {
        (void)printf("On each %smount-only machine, run:\n  keelfs move "
                     "--member %s\n",
                     has_quorum ? "" : "other member that has moved, and each ",
                     buf_text(&address));
    }
}

void move_if_address_is_gone(const struct machine *m, struct buf *ret_contact)
{
    scoped_buf settings = {0};
    struct place from;
    struct subnet ip;
    struct fault unused;
    (void)settings_read(m, SETTINGS_EFFECTIVE, &settings);
    if (!address_read_settings(&settings, &from.address, &from.port) ||
        !subnet_parse(from.address.listen, &ip) ||
        address_is_free(from.address.listen, 0, &unused)) {
        return;
    }
    from = read_place(m, &settings);
    struct place to = from;
    to.address =
        choose_address(&from.address, (struct member_address){.host = ""}, "");
    move_files(m, &from, &to);
    (void)printf("This member's address is now %s.\n", to.address.host);
    pki_write_address(to.address.host, to.port + 2, ret_contact);
}

/* --- updating the members' addresses on a mount-only machine --- */

static void move_mount(const struct machine *m, const char *contact)
{
    struct fault why;
    add_contact(m, contact);
    ctl_check(renewal_run_once(m->pki, &why), &why);
    (void)route_search(m->pki, contact); /* the port checks name failures */
    struct firewall f;
    const struct provision mount = {.machine = *m};
    firewall_init(&f, &mount, contact);
    firewall_check_outgoing(&f);
    firewall_fail_if_unmountable(&f);
    (void)printf("This machine has the members' new addresses. The mount "
                 "reconnects %s, without a restart.\n",
                 f.usable > 0 ? "within seconds" : "once there is a quorum");
    firewall_fini(&f);
}

int ctl_move(const struct args *a)
{
    char local_host[NI_MAXHOST] = "";
    scoped_buf contact = {0};
    struct machine m;
    machine_open(&m);
    if (a->words_count > 0) {
        ctl_fail(CTL_BAD_ARGS, "'keelfs move' takes only flags: give this "
                               "machine's new address with --address");
    }
    if (!m.is_member && !m.is_mount) {
        ctl_fail(CTL_ERROR,
                 "this machine was not set up by 'keelfs init' or 'keelfs "
                 "join': change its address with 'keelfs member update'");
    }
    if (!m.is_member && (args_given(a, "address") || args_given(a, "listen") ||
                         args_given(a, "port") || !args_given(a, "member"))) {
        ctl_fail(CTL_BAD_ARGS,
                 "a mount-only machine can change its own address without any "
                 "command; if the members have moved, run 'keelfs move "
                 "--member ADDRESS' with the new address of one of them");
    }
    if (args_given(a, "member")) {
        machine_read_address(args_text(a, "member"), &contact);
        check_contact(&m, buf_text(&contact), local_host);
    }
    clone_check(&m);
    if (m.is_member) {
        move_member(&m, a, buf_text(&contact), local_host);
    } else {
        move_mount(&m, buf_text(&contact));
    }
    return 0;
}
