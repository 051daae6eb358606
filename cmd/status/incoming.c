#include "cmd/status/incoming.h"

#include <pthread.h>
#include <stdio.h>

#include "admin/status/address_problems.h"
#include "admin/status/ports.h"

/* The member itself waits 1.5 s for a port that drops packets. */
#define REQUEST_MS 4000
/* Each request costs a TLS handshake. A rule against only a further member
 * shows in that member's status. */
#define ASKED_MAX 2

struct incoming {
    struct incoming *next;
    const char *pki, *id;
    const struct machine_row *from, *self;
    struct port port;
    enum status status;
    pthread_t thread;
};

static void *ask(void *arg)
{
    struct incoming *i = arg;
    scoped_buf request = {0}, closed = {0};
    struct fault unused;
    fields_set(&request, "id", i->id);
    fields_set_number(&request, "listens", 1);
    fields_set_number(&request, "peer_only", 1);
    struct pki_request q = {.dir = i->pki,
                            .operation = "connect-back",
                            .body = buf_bytes(&request),
                            .timeout_ms = REQUEST_MS};
    i->status = pki_ask(i->from->address, &q, &closed, &unused);
    (void)snprintf(i->port.failure, sizeof i->port.failure, "%s",
                   fields_get(&closed, i->port.address));
    return NULL;
}

static bool is_running_member(const struct machine_row *row)
{
    return row->is_member && row->state == MACHINE_UP && row->report.size > 0;
}

struct incoming *incoming_start(const struct machine *m, struct overview *o)
{
    const struct machine_row *self = NULL;
    struct incoming *first = NULL;
    for (size_t n = 0; n < o->machines_count; n++) {
        self = o->machines[n].is_self ? &o->machines[n] : self;
    }
    if (self == NULL || !is_running_member(self) ||
        self->unconnected[0] != '\0') { /* that has a warning already */
        return NULL;
    }
    for (size_t n = o->machines_count, asked = 0;
         n-- > 0 && asked < ASKED_MAX;) {
        const struct machine_row *row = &o->machines[n];
        if (row == self || !is_running_member(row)) {
            continue;
        }
        struct incoming *i = arena_new(&o->arena, 1, sizeof *i);
        *i = (struct incoming){.next = first,
                               .pki = m->pki,
                               .id = o->id,
                               .from = row,
                               .self = self,
                               .port =
                                   ports_of(self->address, "").of[PORT_PEER]};
        first = pthread_create(&i->thread, NULL, ask, i) == 0 ? i : first;
        asked++;
    }
    return first;
}

void incoming_finish(struct incoming *first, struct overview *o)
{
    for (struct incoming *i = first; i != NULL; i = i->next) {
        const char *name = i->from->name, *address = i->port.address;
        (void)pthread_join(i->thread, NULL);
        if (i->status != ST_OK) {
            overview_add_problem(
                o, SEVERITY_NOTE, "link_unchecked",
                "%s has not tested a new connection to this machine", name);
        } else if (i->port.failure[0] != '\0' &&
                   !address_explains_link(o, i->self, name, true)) {
            overview_add_problem(
                o, SEVERITY_WARNING, "link_blocked",
                "%s cannot open a new connection to this machine at %s: "
                "%s\nbefore you restart a member, allow TCP connections from "
                "%s to %s, in the firewalls of both sides",
                name, address,
                overview_text(&o->arena, bytes_of(i->port.failure)), name,
                address);
        }
    }
}
