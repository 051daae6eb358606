#include "cmd/deploy/agent/unit_health.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/election/cgroup.h"
#include "cmd/local/daemon_units.h"
#include "cmd/local/service_search.h"
#include "lib/base/text.h"

/* systemd has a link here for each active unit, to the ID of its run. */
#define RUNS "/run/systemd/units"

enum condition { WELL, CHANGING, STOPPED, FAILED, RESTARTING };
static const char *const complaints[] = {[CHANGING] = "is starting or stopping",
                                         [STOPPED] = "is not running",
                                         [FAILED] = "has failed",
                                         [RESTARTING] = "keeps restarting"};

/* A job runs only now and then, and an election supervises its own service. */
static bool is_exempt(const struct unit *unit)
{
    return unit_is_job(unit) || daemon_is_elected("", unit);
}

/* Whether D-Bus, or a socket or path that is active, would start the unit. */
static bool starts_on_demand(const struct unit *unit)
{
    scoped_arena arena = {0};
    struct units triggers = {0};
    bool is_ready = unit->type == UNIT_TYPE_DBUS;
    (void)units_read(&arena, &unit->triggered_by, &triggers);
    for (size_t i = 0; i < triggers.count; i++) {
        is_ready |= triggers.all[i].active == SYSTEMD_ACTIVE;
    }
    return is_ready;
}

static enum condition condition_of(const struct unit *unit)
{
    const bool is_changing =
        unit->has_job || unit->active == SYSTEMD_DEACTIVATING;
    /* The unit of an init script stays active after its last process. */
    const bool has_lost_its_processes =
        unit->sub == SUB_EXITED && unit->type != UNIT_TYPE_ONESHOT;
    if (is_exempt(unit)) {
        return WELL;
    }
    switch (unit_state_of(unit)) {
    case UNIT_RUNNING:
        return has_lost_its_processes ? STOPPED : WELL;
    case UNIT_STARTING:
        return CHANGING;
    case UNIT_STOPPED:
        return is_changing ? CHANGING : starts_on_demand(unit) ? WELL : STOPPED;
    case UNIT_FAILED:
        return FAILED;
    case UNIT_RESTARTING:
        return RESTARTING;
    }
    must_not_reach("an unknown state of a unit");
}

/* Appends a text that changes whenever a daemon starts or ends. */
static void describe_runs(const struct units *daemons, struct buf *to)
{
    for (size_t i = 0; i < daemons->count; i++) {
        const struct unit *unit = &daemons->all[i];
        char path[PATH_MAX], run[64] = "";
        scoped_buf pids = {0};
        if (!is_exempt(unit)) {
            (void)snprintf(path, sizeof path, RUNS "/invocation:%s", unit->id);
            (void)!readlink(path, run, sizeof run - 1);
            cgroup_list(unit->control_group, &pids);
        }
        buf_printf(to, "%d %s %d\n", is_exempt(unit), run, pids.size > 0);
    }
}

void unit_health_fini(struct unit_health *h)
{
    buf_fini(&h->runs);
    arena_fini(&h->arena);
    *h = (struct unit_health){0};
}

enum status unit_health_check(struct unit_health *h, const char *names,
                              struct fault *reterr)
{
    /* The runs are read first, so that no end is missed between the two. */
    scoped_buf runs = {0};
    describe_runs(&h->daemons, &runs);
    unit_health_fini(h);
    if (!daemons_read(&h->arena, names, &h->daemons) || h->daemons.count == 0) {
        return fault_set(reterr, ST_IO, "systemd does not report on %.200s",
                         names);
    }
    for (size_t i = 0; i < h->daemons.count; i++) {
        const enum condition c = condition_of(&h->daemons.all[i]);
        if (c != WELL) {
            return fault_set(reterr, c == CHANGING ? ST_BUSY : ST_INVALID,
                             "%s %s", h->daemons.all[i].id, complaints[c]);
        }
    }
    buf_append(&h->runs, buf_bytes(&runs));
    return ST_OK;
}

bool unit_health_is_unchanged(const struct unit_health *h)
{
    scoped_buf runs = {0};
    describe_runs(&h->daemons, &runs);
    return h->runs.size > 0 && access(RUNS, X_OK) == 0 &&
           bytes_equal(buf_bytes(&runs), buf_bytes(&h->runs));
}

static void add_name(struct buf *list, const struct unit *unit)
{
    buf_printf(list, "%s%s", list->size > 0 ? " " : "", unit->id);
}

/* A group whose daemons are all in use is named itself, because their names may
 * change with an upgrade. */
static void choose_daemons(const struct unit *unit, struct buf *to)
{
    scoped_arena arena = {0};
    struct units daemons;
    const size_t size = to->size;
    size_t count = 0;
    (void)daemons_read(&arena, unit->id, &daemons);
    for (size_t i = 0; i < daemons.count; i++) {
        if (!unit_is_job(&daemons.all[i]) &&
            condition_of(&daemons.all[i]) != STOPPED) {
            add_name(to, &daemons.all[i]);
            count++;
        }
    }
    if (count > 0 && count == daemons.count) {
        buf_resize(to, size);
        add_name(to, unit);
    }
}

enum status unit_health_choose(const char *service, struct buf *to,
                               struct fault *reterr)
{
    scoped_arena arena = {0};
    struct units found;
    const enum status st = search_units(&arena, service, &found, reterr);
    for (size_t i = 0; st == ST_OK && i < found.count; i++) {
        choose_daemons(&found.all[i], to);
    }
    if (st == ST_OK && found.count == 0) {
        scoped_buf why = {0};
        search_explain(service, &why);
        return fault_set(reterr, ST_NOT_FOUND, "%s", buf_text(&why));
    }
    return st == ST_OK && to->size == 0
               ? fault_set(reterr, ST_NOT_FOUND,
                           "no service called %s is running", service)
               : st;
}
