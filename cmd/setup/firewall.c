#include "cmd/setup/firewall.h"

#include <stdio.h>
#include <stdlib.h>

#include "admin/status/ports.h"
#include "cmd/common/progress.h"
#include "cmd/ctl/message.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

#define REQUEST_MS 5000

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

static void name_outgoing(struct firewall *f, const struct member_ports *m)
{
    const enum port_kind needed =
        f->provision->is_member ? PORT_PEER : PORT_CLIENT;
    const bool is_running = ports_count_open(m) > 0;
    /* A member that is still joining has published no client URL. */
    const bool has_started = m->of[PORT_CLIENT].address[0] != '\0';
    for (enum port_kind kind = 0; has_started && kind < PORT_KINDS; kind++) {
        const struct port *p = &m->of[kind];
        if (p->failure[0] == '\0' || (!is_running && kind != needed)) {
            continue;
        }
        if (kind == needed && is_running) {
            (void)snprintf(f->needed, sizeof f->needed, "%s", p->address);
        }
        if (begin_warning(f, p->address)) {
            ctl_warn(
                "this machine cannot connect to %s, a member's %s (%s): %s",
                p->address, port_kind_text(kind), p->failure,
                is_running ? "open that TCP port in the firewalls of both sides"
                           : "start that member, or open its three TCP ports");
        }
    }
}

void firewall_check_outgoing(struct firewall *f)
{
    const char *pki = f->provision->machine.pki;
    scoped_buf members = {0}, client_urls = {0};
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
        all = xrealloc(all, (count + 1) * sizeof *all);
        all[count] = ports_of(address, buf_text(&client_urls));
        if (!f->provision->is_member) {
            all[count].of[PORT_PEER].address[0] = '\0';
        }
        count++;
    }
    ports_probe(all, count);
    f->needed[0] = '\0';
    for (size_t i = 0; i < count; i++) {
        name_outgoing(f, &all[i]);
    }
    free(all);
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
            ctl_warn("the members cannot connect to this machine at %s (%s): "
                     "open that TCP port in the firewalls of both sides",
                     address, fields_get(&closed, address));
        }
        free(address);
    }
}

void firewall_explain_silence(struct firewall *f)
{
    const struct member_ports own = ports_of(buf_text(&f->own), "");
    const char *address = own.of[PORT_PEER].address;
    if (f->contact != NULL && f->needed[0] == '\0' &&
        begin_warning(f, address)) {
        (void)fprintf(stderr,
                      "Still waiting for the cluster's data. A large store "
                      "takes time; otherwise, check that every member can "
                      "connect to this machine at %s.\n",
                      address);
    }
}
