#include "cmd/setup/firewall.h"

#include <stdio.h>
#include <stdlib.h>

#include "admin/status/address_fault.h"
#include "admin/status/ports.h"
#include "cmd/common/progress.h"
#include "cmd/ctl/message.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

#define REQUEST_MS 5000

#define MOVE_MEMBER                                                            \
    "run 'keelfs move --address' on that member with an address that this "    \
    "machine can reach, such as its public one"

void firewall_init(struct firewall *f, const struct provision *i,
                   const char *contact)
{
    scoped_buf settings = {0};
    struct machine joined;
    machine_open(&joined);
    *f = (struct firewall){.provision = i, .contact = contact};
    if (i->is_member && settings_read(&joined, SETTINGS_EFFECTIVE, &settings)) {
        (void)pki_write_enrollment(
            fields_get(&settings, "ETCD_INITIAL_ADVERTISE_PEER_URLS"), &f->own);
    }
}

void firewall_fini(struct firewall *f)
{
    buf_fini(&f->own);
    buf_fini(&f->named);
}

/* Returns true once for each address, and makes room for its warning. */
static bool begin_warning(struct firewall *f, const char *address)
{
    if (!fields_has(&f->named, address, "")) {
        return false;
    }
    fields_set(&f->named, address, "true");
    progress_hide();
    return true;
}

/* Returns false if the address cannot be why all its ports fail. */
static bool name_unusable(struct firewall *f, const char *address,
                          const char *members)
{
    const char *fault = address_fault(address, members);
    if (fault == NULL) {
        return false;
    }
    peer_why(&f->unusable, "a member advertises %s, and %s", address, fault);
    if (begin_warning(f, address)) {
        ctl_warn("%s: " MOVE_MEMBER, f->unusable.text);
    }
    return true;
}

static void name_outgoing(struct firewall *f, const struct member_ports *m,
                          const char *members)
{
    const enum port_kind needed =
        f->provision->is_member ? PORT_PEER : PORT_CLIENT;
    const bool is_running = ports_count_open(m) > 0;
    /* A member that is still joining has published no client URL. */
    const bool has_started = m->of[PORT_CLIENT].address[0] != '\0';
    f->running += is_running;
    f->tested += has_started;
    f->unpublished += is_running && !has_started;
    f->usable += has_started && m->of[needed].failure[0] == '\0';
    if (has_started && !is_running &&
        name_unusable(f, m->of[PORT_JOIN].address, members)) {
        return;
    }
    for (enum port_kind kind = 0; has_started && kind < PORT_KINDS; kind++) {
        const struct port *p = &m->of[kind];
        if (p->failure[0] == '\0' || (!is_running && kind != needed)) {
            continue;
        }
        const struct peer_address dialed = address_dialed(p->address);
        if (kind == needed && is_running) {
            (void)snprintf(f->needed, sizeof f->needed, "%s", dialed.text);
        }
        if (begin_warning(f, p->address)) {
            ctl_warn(
                "this machine cannot connect to %s, a member's %s (%s): %s",
                dialed.text, port_kind_text(kind), p->failure,
                is_running ? "open that TCP port in the firewalls of both sides"
                           : "start that member, or open its three TCP ports");
        }
    }
}

void firewall_check_outgoing(struct firewall *f)
{
    const char *pki = f->provision->machine.pki;
    scoped_buf members = {0}, client_urls = {0}, others = {0};
    struct member_ports *all = NULL;
    size_t count = 0;
    if (f->contact == NULL ||
        file_read(pki, PKI_MEMBERS, &members, NULL) != ST_OK ||
        file_read(pki, PKI_ENDPOINTS, &client_urls, NULL) != ST_OK) {
        return;
    }
    for (char *rest = (char *)members.data; rest != NULL;) {
        const char *address = strsep(&rest, ",\n");
        if (strcmp(address, buf_text(&f->own)) == 0) {
            continue;
        }
        buf_printf(&others, "%s,", address);
        all = xrealloc(all, (count + 1) * sizeof *all);
        all[count] = ports_of(address, buf_text(&client_urls));
        if (!f->provision->is_member) {
            all[count].of[PORT_PEER].address[0] = '\0';
        }
        count++;
    }
    ports_probe(all, count);
    f->needed[0] = f->unusable.text[0] = '\0';
    f->running = f->usable = f->tested = f->unpublished = 0;
    for (size_t i = 0; i < count; i++) {
        name_outgoing(f, &all[i], buf_text(&others));
    }
    free(all);
}

void firewall_fail_if_blocked(struct firewall *f)
{
    firewall_check_outgoing(f);
    if (f->needed[0] != '\0') {
        ctl_fail(CTL_ERROR,
                 "this machine cannot connect to %s: open that TCP port on "
                 "every member, then run this command again",
                 f->needed);
    }
    if (f->unusable.text[0] != '\0' &&
        (f->provision->is_member || f->usable == 0)) {
        ctl_fail(CTL_ERROR, "%s: " MOVE_MEMBER ", then run this command again",
                 f->unusable.text);
    }
}

static bool is_unmountable(const struct firewall *f)
{
    const bool is_down = f->running == 0 && f->unusable.text[0] == '\0';
    const bool may_wait =
        f->provision->machine.is_mount && (is_down || f->unpublished > 0);
    return !f->provision->is_member && f->tested > 0 && f->usable == 0 &&
           !may_wait;
}

void firewall_fail_if_unmountable(struct firewall *f)
{
    if (is_unmountable(f)) {
        firewall_check_outgoing(f);
    }
    if (is_unmountable(f)) {
        firewall_fail_if_blocked(f);
        ctl_fail(CTL_ERROR, "this machine cannot mount the cluster, because no "
                            "member responds: run this command again");
    }
}

static void name_incoming(struct firewall *f, const char *address,
                          const char *failure)
{
    const struct peer_address dialed = address_dialed(address);
    if (strcmp(dialed.text, address) != 0) {
        ctl_warn("the members cannot connect to this machine at %s (%s), which "
                 "it advertises: forward that TCP port to %s, or correct the "
                 "address with 'keelfs move --address'",
                 address, failure, dialed.text);
    } else if (address_is_private_for(address, f->contact)) {
        ctl_warn("the members cannot connect to this machine at %s (%s), which "
                 "is a private address: if this machine is behind NAT, run "
                 "'keelfs move --address' with its public one",
                 address, failure);
    } else {
        ctl_warn("the members cannot connect to this machine at %s (%s): "
                 "open that TCP port in the firewalls of both sides",
                 address, failure);
    }
}

void firewall_check_incoming(struct firewall *f, bool listens)
{
    const char *pki = f->provision->machine.pki;
    scoped_buf request = {0}, closed = {0};
    char id[PKI_ID_SIZE];
    struct fault unused;
    machine_id(pki, id);
    fields_set(&request, "id", id);
    fields_set_number(&request, "listens", listens);
    struct pki_request q = {.dir = pki,
                            .operation = "connect-back",
                            .body = buf_bytes(&request),
                            .timeout_ms = REQUEST_MS};
    if (f->contact == NULL ||
        pki_ask(f->contact, &q, &closed, &unused) != ST_OK) {
        return;
    }
    registry_each (field, &closed) {
        char *address = strndup(field, strcspn(field, "="));
        if (begin_warning(f, address)) {
            name_incoming(f, address, fields_get(&closed, address));
        }
        free(address);
    }
}

void firewall_explain_silence(struct firewall *f)
{
    const struct member_ports own = ports_of(buf_text(&f->own), "");
    const char *address = own.of[PORT_PEER].address;
    if (f->contact != NULL && f->needed[0] == '\0' &&
        f->unusable.text[0] == '\0' && begin_warning(f, address)) {
        (void)fprintf(stderr,
                      "Still waiting for the cluster's data. A large store "
                      "takes time; otherwise, check that every member can "
                      "connect to this machine at %s.\n",
                      address);
    }
}
