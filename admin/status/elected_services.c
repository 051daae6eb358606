#include "admin/status/elected_services.h"

#include "lib/pki/fields.h"

bool elected_services_get(const struct overview *o, size_t index,
                          struct leaders_lock *ret)
{
    const struct buf *found = NULL;
    int64_t best = -1;
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct machine_row *m = &o->machines[i];
        if (m->state == MACHINE_UP && leaders_get(&m->report, 0, ret)) {
            const int64_t rank = fields_number(&m->report, "applied");
            found = rank > best ? &m->report : found;
            best = rank > best ? rank : best;
        }
    }
    return found != NULL && leaders_get(found, index, ret);
}

void elected_services_diagnose(struct overview *o)
{
    const struct buf *newest = NULL;
    struct leaders_failure f;
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct machine_row *m = &o->machines[i];
        if (m->state == MACHINE_UP && leaders_get_failure(&m->report, 0, &f) &&
            (newest == NULL || fields_number(&m->report, "applied") >
                                   fields_number(newest, "applied"))) {
            newest = &m->report;
        }
    }
    for (size_t i = 0; newest != NULL && leaders_get_failure(newest, i, &f);
         i++) {
        overview_add_problem(
            o, SEVERITY_WARNING, "elected_service_failed",
            "the elected service %s has failed on %s\nread the service's log "
            "there, and remove the cause; keelfs retries by itself",
            f.name, f.machines);
    }
}
