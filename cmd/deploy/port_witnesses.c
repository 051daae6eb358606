#include "cmd/deploy/port_witnesses.h"

#include <stdio.h>

#include "lib/base/text.h"

void witnesses_fini(struct witnesses *w)
{
    ports_end_test(&w->own);
    buf_fini(&w->names);
    buf_fini(&w->ports);
}

bool witnesses_add(struct witnesses *w, const char *machine)
{
    if (w->count == WITNESSES_MAX) {
        return false;
    }
    w->agents[w->count++] = machine;
    buf_printf(&w->names, " %s", machine);
    return true;
}

void witnesses_clear_ports(struct witnesses *w)
{
    buf_clear(&w->ports);
    w->ports_count = 0;
}

bool witnesses_add_ports(struct witnesses *w, const char *machine,
                         const char *ports)
{
    size_t count = 0;
    for (struct bytes rest = bytes_of(ports); record_word(&rest).size > 0;) {
        count++;
    }
    if (w->ports_count + count > TRIAL_PORTS_MAX) {
        return false;
    }
    buf_printf(&w->ports, "%s%s", count > 0 ? " " : "", count > 0 ? ports : "");
    while (count-- > 0) {
        w->owners[w->ports_count++] = machine;
    }
    return true;
}

/* The witness after the last agent is the deployer. */
static const char *answers_of(const struct witnesses *w, const struct fleet *f,
                              size_t witness)
{
    if (witness == w->count) {
        return w->own.answers;
    }
    const struct fleet_machine *m = inventory_find(f, w->agents[witness]);
    return m != NULL ? m->report.answers : "";
}

void witnesses_note_before(struct witnesses *w, const struct fleet *f)
{
    for (size_t i = 0; i <= w->count; i++) {
        (void)snprintf(w->before[i], sizeof w->before[i], "%s",
                       answers_of(w, f, i));
    }
}

static bool has_answered(const char *answers, size_t port)
{
    return port < strlen(answers) && answers[port] == '1';
}

size_t witnesses_count_closed(const struct witnesses *w, const struct fleet *f,
                              bool prints)
{
    struct bytes rest = buf_bytes(&w->ports);
    size_t count = 0;
    for (size_t port = 0; port < w->ports_count; port++) {
        const struct bytes address = record_word(&rest);
        size_t i = 0;
        while (i <= w->count && (!has_answered(w->before[i], port) ||
                                 has_answered(answers_of(w, f, i), port))) {
            i++;
        }
        count += i <= w->count;
        if (i <= w->count && prints) {
            (void)fprintf(
                stderr, "%s: %.*s no longer accepts connections from %s\n",
                w->owners[port], (int)address.size, (const char *)address.data,
                i < w->count ? w->agents[i] : "this machine");
        }
    }
    return count;
}
