#include "admin/status/ports.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "lib/base/comma_list.h"
#include "lib/base/must.h"
#include "lib/base/text.h"
#include "lib/net/dial.h"
#include "lib/pki/request.h"

/* Long enough for TCP to repeat a lost first packet. */
#define CONNECT_MS 1500

struct attempt {
    struct dial dial;
    struct loop *loop;
    struct port *port;
    size_t *pending;
};

const char *port_kind_text(enum port_kind kind)
{
    static const char *const texts[] = {[PORT_CLIENT] = "client port",
                                        [PORT_PEER] = "peer port",
                                        [PORT_JOIN] =
                                            "port for joins and status"};
    return texts[kind];
}

struct member_ports ports_of(const char *join_address, const char *client_urls)
{
    static const char scheme[] = "https://";
    struct member_ports ports = {0};
    struct peer_address parsed;
    struct fault unused;
    if (peer_address_parse(join_address, &parsed, &unused) != ST_OK) {
        return ports;
    }
    for (int kind = 0; kind < PORT_KINDS; kind++) {
        scoped_buf url = {0};
        buf_puts(&url, scheme);
        pki_write_address(parsed.host,
                          strtol(parsed.port, NULL, 10) - PORT_JOIN + kind,
                          &url);
        const char *text = buf_text(&url);
        if (kind != PORT_CLIENT ||
            comma_list_has(client_urls, text, strlen(text))) {
            (void)snprintf(ports.of[kind].address, sizeof ports.of->address,
                           "%s", text + strlen(scheme));
        }
    }
    return ports;
}

static void dialed(struct dial *d, int fd)
{
    const struct attempt *a = container_of(d, struct attempt, dial);
    if (fd >= 0) {
        (void)close(fd);
    } else {
        (void)snprintf(a->port->failure, sizeof a->port->failure, "%s",
                       dial_why(d));
    }
    if (--*a->pending == 0) {
        loop_stop(a->loop);
    }
}

void ports_probe(struct member_ports *all, size_t count)
{
    struct loop *loop;
    struct fault unused;
    if (loop_new(&(struct loop_options){.spin_us = 0}, &loop, &unused) !=
        ST_OK) {
        return; /* no port is known to be closed */
    }
    struct attempt *attempts =
        xcalloc(count * PORT_KINDS + 1, sizeof *attempts);
    size_t pending = 0;
    for (size_t i = 0; i < count * PORT_KINDS; i++) {
        struct port *port = &all[i / PORT_KINDS].of[i % PORT_KINDS];
        struct peer_address to;
        if (peer_address_parse(port->address, &to, &unused) == ST_OK) {
            struct attempt *a = &attempts[pending++];
            *a = (struct attempt){
                .loop = loop, .port = port, .pending = &pending};
            dial_init(&a->dial, loop);
            a->dial.done = dialed;
            a->dial.lookup_ms = a->dial.connect_ms = CONNECT_MS;
            dial_start(&a->dial, &to);
        }
    }
    const size_t started = pending;
    if (started > 0) {
        loop_run(loop);
    }
    for (size_t i = 0; i < started; i++) {
        dial_fini(&attempts[i].dial);
    }
    loop_free(loop);
    free(attempts);
}

size_t ports_count_open(const struct member_ports *m)
{
    size_t count = 0;
    for (int kind = 0; kind < PORT_KINDS; kind++) {
        count +=
            m->of[kind].address[0] != '\0' && m->of[kind].failure[0] == '\0';
    }
    return count;
}
