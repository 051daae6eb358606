/* The JSON form and the metric of an overview, which
 * docs/operations/MONITORING.md describes. An unknown value is null. */

#include "admin/status/elected_services.h"
#include "admin/status/service_groups.h"
#include "admin/status/witness_problems.h"
#include "lib/base/json_writer.h"
#include "lib/base/text.h"

static const char *const severities[] = {"note", "warning", "critical"};

static void put_number(struct json_writer *w, const char *name, int64_t value)
{
    if (value == OVERVIEW_UNKNOWN) {
        json_add_null(w, name);
    } else {
        json_add_int(w, name, value);
    }
}

static void put_machine(struct json_writer *w, const struct machine_row *m)
{
    json_open_object(w, NULL);
    json_add_optional(w, "id", m->id);
    json_add_optional(w, "name", m->name);
    json_add_optional(w, "role", m->role);
    json_add_optional(w, "state", machine_state_text(m->state));
    json_add_optional(w, "version", m->version);
    json_add_optional(w, "address", m->address);
    put_number(w, "last_contact_seconds", m->contact_s);
    put_number(w, "used_bytes", m->used_bytes);
    put_number(w, "backup_age_seconds", m->backup_age_s);
    put_number(w, "certificate_expiry", m->expires_s);
    json_add_bool(w, "self", m->is_self);
    json_close(w);
}

static void put_services(struct json_writer *w, const struct overview *o)
{
    json_open_array(w, "services");
    for (size_t i = 0; i < o->services_count; i++) {
        const struct service_row *s = &o->services[i];
        json_open_object(w, NULL);
        json_add_optional(w, "unit", s->unit);
        json_add_optional(w, "kind", s->kind);
        json_add_optional(w, "name", s->name);
        json_add_optional(w, "state", s->state);
        json_close(w);
    }
    json_close(w);
}

static void put_groups(struct json_writer *w, const struct overview *o)
{
    json_open_array(w, "all_services");
    for (size_t i = 0; i < o->groups_count; i++) {
        const struct service_group *g = &o->groups[i];
        json_open_object(w, NULL);
        json_add_optional(w, "kind", g->row.kind);
        json_add_optional(w, "name", g->row.name);
        json_add_optional(w, "state", g->row.state);
        json_add_optional(w, "code", g->row.code != NULL ? g->row.code : "");
        json_add_optional(w, "state_text", service_state_text(g->row.state));
        json_add_optional(w, "text", g->text);
        json_add_optional(w, "fix", g->fix);
        json_add_int(w, "count", (int64_t)g->count);
        json_open_array(w, "machines");
        for (size_t k = 0; k < g->count && k < o->names_max; k++) {
            json_add_optional(w, NULL, g->machines[k]->name);
        }
        json_close(w);
        json_close(w);
    }
    json_close(w);
}

static void put_witness(struct json_writer *w, const struct overview *o)
{
    const struct machine_row *leader = witness_lone_leader(o);
    if (witness_address(o) == NULL) {
        json_add_null(w, "witness");
        return;
    }
    json_open_object(w, "witness");
    json_add_optional(w, "address", witness_address(o));
    json_add_optional(w, "state", witness_state_text(o));
    json_add_optional(w, "lone_leader", leader != NULL ? leader->name : "");
    json_close(w);
}

void overview_write_json(const struct overview *o, struct buf *to)
{
    const enum severity worst = overview_severity(o);
    struct json_writer *w = &(struct json_writer){.to = to};
    json_add_optional(w, "status",
                      worst == SEVERITY_NOTE ? "ok" : severities[worst]);
    if (o->state == CLUSTER_QUORUM || o->state == CLUSTER_NO_QUORUM) {
        json_add_bool(w, "quorum", o->state == CLUSTER_QUORUM);
    } else {
        json_add_null(w, "quorum");
    }
    put_number(w, "used_bytes", o->used_bytes);
    put_number(w, "quota_bytes", o->quota_bytes);
    put_number(w, "backup_age_seconds", o->backup_age_s);
    put_number(w, "oldest_backup_age_seconds", o->oldest_backup_age_s);
    put_number(w, "backup_copy_age_seconds", o->copy_age_s);
    put_number(w, "certificate_expiry", o->expires_s);
    json_open_array(w, "machines");
    for (size_t i = 0; i < o->machines_count; i++) {
        put_machine(w, &o->machines[i]);
    }
    json_close(w);
    put_witness(w, o);
    json_open_array(w, "leaders");
    struct leaders_lock lock;
    for (size_t i = 0; elected_services_get(o, i, &lock); i++) {
        json_open_object(w, NULL);
        json_add_optional(w, "name", lock.name);
        json_add_optional(w, "machine", lock.machine);
        put_number(w, "standby_count", lock.standby_count);
        json_open_array(w, "standbys");
        for (size_t k = 0; lock.standbys[k][0] != '\0'; k++) {
            json_add_optional(w, NULL, lock.standbys[k]);
        }
        json_close(w);
        json_add_optional(w, "waits_for",
                          lock.waiting[0] != '\0' ? "timer" : "");
        json_close(w);
    }
    json_close(w);
    put_services(w, o);
    put_groups(w, o);
    json_open_array(w, "problems");
    for (size_t i = 0; i < o->problems_count; i++) {
        const struct problem *p = &o->problems[i];
        json_open_object(w, NULL);
        json_add_optional(w, "severity", severities[p->severity]);
        json_add_optional(w, "code", p->code);
        json_add_optional(w, "text", p->text);
        json_add_text(w, "fix", bytes_of(p->fix));
        json_add_optional(w, "share", p->service != NULL ? p->service : "");
        json_open_array(w, "paths");
        for (const char *at = p->paths; at != NULL && *at != '\0';) {
            const size_t size = strcspn(at, "\t");
            json_add_text(w, NULL, (struct bytes){(const uint8_t *)at, size});
            at += size + (at[size] != '\0');
        }
        json_close(w);
        json_close(w);
    }
    json_finish(w);
}

static void write_services_metric(const struct overview *o, struct buf *to)
{
    size_t count = 0;
    buf_puts(to, "# HELP keelfs_service_machines The machines on which a "
                 "service or mount is in that state.\n"
                 "# TYPE keelfs_service_machines gauge\n");
    for (size_t i = 0; i < o->groups_count; i++) {
        const struct service_group *g = &o->groups[i];
        count += g->count;
        if (i + 1 < o->groups_count && service_groups_match(g, g + 1) &&
            strcmp(g->row.state, g[1].row.state) == 0) {
            continue; /* they differ only in their codes */
        }
        buf_printf(to, "keelfs_service_machines{kind=\"%s\",name=\"",
                   g->row.kind);
        for (const char *c = g->row.name; *c != '\0'; c++) {
            buf_printf(to, "%s%c", *c == '\\' ? "\\" : "", *c);
        }
        buf_printf(to, "\",state=\"%s\"} %zu\n", g->row.state, count);
        count = 0;
    }
}

void overview_write_metrics(const struct overview *o, struct buf *to)
{
    write_services_metric(o, to);
    buf_puts(to, "# HELP keelfs_status_problems The cluster's problems; "
                 "'keelfs status' checks more.\n"
                 "# TYPE keelfs_status_problems gauge\n");
    for (size_t i = 0; i < o->problems_count; i++) {
        const struct problem *p = &o->problems[i];
        size_t count = 0, last = 0;
        for (size_t k = 0; k < o->problems_count; k++) {
            if (o->problems[k].severity == p->severity &&
                strcmp(o->problems[k].code, p->code) == 0) {
                count++;
                last = k;
            }
        }
        if (i == last) {
            buf_printf(
                to, "keelfs_status_problems{code=\"%s\",severity=\"%s\"} %zu\n",
                p->code, severities[p->severity], count);
        }
    }
}
