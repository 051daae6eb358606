/* `keelfs move` puts a member's new address into its settings, and restarts it.
 * The server then issues its certificate and updates the member list
 * (admin/enroll/relocation.c).  On any machine, the command also records
 * where another member is now. */

#include "cmd/setup/move.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/enroll/enroll.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/message.h"
#include "cmd/local/cert_renewal.h"
#include "cmd/local/clone_check.h"
#include "cmd/local/units.h"
#include "cmd/setup/init.h"
#include "lib/base/text.h"
#include "lib/net/peer/peer_address.h"
#include "lib/pki/copy.h"
#include "lib/pki/survey.h"

const struct ctl_flag ctl_move_flags[] = {
    {"address", 0, CTL_TEXT, "",
     "<ADDRESS> Listen on this IP address or host name; default: the present "
     "one if this machine still has it, or else detected automatically"},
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
    char host[NI_MAXHOST];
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
    struct peer_addresses urls;
    struct place p;
    struct fault why;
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
    if (peer_addresses_parse(
            fields_get(settings, "ETCD_INITIAL_ADVERTISE_PEER_URLS"), &urls,
            &why) != ST_OK) {
        ctl_fail(CTL_ERROR,
                 "cannot read this member's address from '%s/%s': %s", m->etc,
                 MEMBER_SETTINGS, why.text);
    }
    (void)snprintf(p.host, sizeof p.host, "%s", urls.list[0].host);
    p.port = strtol(urls.list[0].port, NULL, 10) - 1;
    return p;
}

/* Replaces the old host and ports in a list of URLs. Other URLs that an
 * administrator has added, such as one for localhost, keep their host. */
static void move_urls(char *urls, const struct place *from,
                      const struct place *to, struct buf *ret)
{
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
        buf_puts(ret, "https://");
        pki_write_address(strcmp(old.host, from->host) == 0 ? to->host
                                                            : old.host,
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
        move_urls(old, from, to, &urls);
        fields_set(&changes, url_settings[i], buf_text(&urls));
        free(old);
    }
    ctl_check(settings_change(m,
                              view == SETTINGS_CLIENT ? CLIENT_SETTINGS
                                                      : MEMBER_SETTINGS,
                              &changes, &why),
              &why);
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

/* Returns true if this member and the ones that respond can be a quorum. */
static bool expects_quorum(const struct machine *m, const char *list,
                           const char *contact)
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
    if (!pki_is_host(to->host) || strspn(to->host, "0.:") == strlen(to->host)) {
        ctl_fail(CTL_BAD_ARGS,
                 "--address '%s' is not valid: give the IP address or host "
                 "name at which other machines can reach this machine",
                 to->host);
    }
    if (to->port > UINT16_MAX - 2) {
        ctl_fail(CTL_BAD_ARGS, "--port must be from 1 to %d", UINT16_MAX - 2);
    }
    for (int64_t port = to->port; port < to->port + 3; port++) {
        const bool is_own =
            is_running && port >= from->port && port < from->port + 3;
        const char *why = provision_try_port(to->host, is_own ? 0 : port);
        if (why != NULL) {
            ctl_fail(CTL_ERROR,
                     "cannot listen on %s, port %" PRId64 ": %s; give an "
                     "address that this machine has, or another --port",
                     to->host, port, why);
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

static void move_member(const struct machine *m, const struct args *a,
                        const char *contact, const char *local_host)
{
    scoped_buf settings = {0}, members = {0}, address = {0};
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
    if (args_given(a, "address")) {
        (void)snprintf(to.host, sizeof to.host, "%s", args_text(a, "address"));
    } else if (provision_try_port(from.host, 0) == NULL) {
        (void)printf("This machine still has the address %s.\n", from.host);
    } else if (local_host[0] != '\0') {
        (void)snprintf(to.host, sizeof to.host, "%s", local_host);
    } else {
        init_detect_address(to.host);
    }
    check_place(&from, &to, enroll_is_running(data));
    const bool has_quorum = expects_quorum(m, buf_text(&members), contact);
    if (contact[0] != '\0') {
        add_contact(m, contact);
    }
    /* Write the member's settings last: the old address is read from them, so
     * an interrupted move can be repeated. */
    move_settings(m, SETTINGS_CLIENT, &from, &to);
    move_settings(m, SETTINGS_JOINED, &from, &to);
    (void)printf("This member's address is %s, with the ports %" PRId64
                 " to %" PRId64 ".\n",
                 to.host, to.port, to.port + 2);
    if (m->has_systemd) {
        restart(m, has_quorum, args_ms(a, "timeout"));
    } else {
        (void)puts("This machine does not run systemd. Restart the server, "
                   "which then reports the address to the cluster.");
    }
    pki_write_address(to.host, to.port + 2, &address);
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
    struct peer_addresses urls;
    union peer_socket_address at;
    struct fault unused;
    (void)settings_read(m, SETTINGS_EFFECTIVE, &settings);
    if (peer_addresses_parse(
            fields_get(&settings, "ETCD_INITIAL_ADVERTISE_PEER_URLS"), &urls,
            &unused) == ST_OK &&
        peer_address_is_numeric(&urls.list[0], &at) &&
        peer_address_is_missing(&at)) {
        const struct place from = read_place(m, &settings);
        struct place to = from;
        init_detect_address(to.host);
        move_settings(m, SETTINGS_CLIENT, &from, &to);
        move_settings(m, SETTINGS_JOINED, &from, &to);
        (void)printf("This member's address is now %s.\n", to.host);
        pki_write_address(to.host, to.port + 2, ret_contact);
    }
}

/* --- updating the members' addresses on a mount-only machine --- */

static void move_mount(const struct machine *m, const char *contact)
{
    struct fault why;
    add_contact(m, contact);
    ctl_check(renewal_run_once(m->pki, &why), &why);
    (void)puts("This machine has the members' new addresses. The mount "
               "reconnects within seconds, without a restart.");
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
    if (!m.is_member && (args_given(a, "address") || args_given(a, "port") ||
                         !args_given(a, "member"))) {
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
