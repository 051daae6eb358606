/* The JSON form of an overview, which docs/operations/MONITORING.md
 * describes. An unknown value is null. */

#include <inttypes.h>

#include "admin/status/overview.h"
#include "lib/base/json.h"
#include "lib/base/text.h"

/* Closes an object or array. Every value is written with a trailing comma, so
 * the last comma is removed first. */
static void end(struct buf *to, const char *closing)
{
    to->size -= to->data[to->size - 1] == ',';
    buf_puts(to, closing);
}

static void put_text(struct buf *to, const char *name, const char *value)
{
    buf_printf(to, "\"%s\":%s", name, value[0] == '\0' ? "null" : "");
    if (value[0] != '\0') {
        json_put_text(to, bytes_of(value));
    }
    buf_append_byte(to, ',');
}

static void put_number(struct buf *to, const char *name, int64_t value)
{
    if (value == OVERVIEW_UNKNOWN) {
        put_text(to, name, "");
    } else {
        buf_printf(to, "\"%s\":%" PRId64 ",", name, value);
    }
}

static void put_machine(struct buf *to, const struct machine_row *m)
{
    buf_append_byte(to, '{');
    put_text(to, "id", m->id);
    put_text(to, "name", m->name);
    put_text(to, "role", m->role);
    put_text(to, "state", machine_state_text(m->state));
    put_text(to, "version", m->version);
    put_text(to, "address", m->address);
    put_number(to, "last_contact_seconds", m->contact_s);
    put_number(to, "used_bytes", m->used_bytes);
    put_number(to, "backup_age_seconds", m->backup_age_s);
    put_number(to, "certificate_expiry", m->expires_s);
    buf_printf(to, "\"self\":%s},", m->is_self ? "true" : "false");
}

void overview_write_json(const struct overview *o, struct buf *to)
{
    static const char *const severities[] = {"note", "warning", "critical"};
    const enum severity worst = overview_severity(o);
    buf_append_byte(to, '{');
    put_text(to, "status", worst == SEVERITY_NOTE ? "ok" : severities[worst]);
    buf_printf(to, "\"quorum\":%s,",
               o->state == CLUSTER_QUORUM      ? "true"
               : o->state == CLUSTER_NO_QUORUM ? "false"
                                               : "null");
    put_number(to, "used_bytes", o->used_bytes);
    put_number(to, "quota_bytes", o->quota_bytes);
    put_number(to, "backup_age_seconds", o->backup_age_s);
    put_number(to, "certificate_expiry", o->expires_s);
    buf_puts(to, "\"machines\":[");
    for (size_t i = 0; i < o->machines_count; i++) {
        put_machine(to, &o->machines[i]);
    }
    end(to, "],\"leaders\":[");
    const char *name, *machine;
    for (size_t i = 0; overview_leader(o, i, &name, &machine); i++) {
        buf_append_byte(to, '{');
        put_text(to, "name", name);
        put_text(to, "machine", machine);
        end(to, "},");
    }
    end(to, "],\"problems\":[");
    for (size_t i = 0; i < o->problems_count; i++) {
        const struct problem *p = &o->problems[i];
        buf_append_byte(to, '{');
        put_text(to, "severity", severities[p->severity]);
        put_text(to, "code", p->code);
        put_text(to, "text", p->text);
        put_text(to, "fix", p->fix);
        end(to, "},");
    }
    end(to, "]}");
}
