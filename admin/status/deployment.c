#include "admin/status/deployment.h"

#include <stdio.h>

#include "admin/status/service_groups.h"

#define UNFINISHED "the deployer was killed, or lost its connection"

static enum status read_pointers(struct inventory c, struct deployment *d,
                                 struct fault *reterr)
{
    const struct kv_item *last = NULL, *again = NULL;
    struct trial trial = {.step = 0};
    /* The key `attempt` is read before and after `trial`, so that a deployment
     * that begins or succeeds meanwhile does not look like a failure. */
    const char *const names[] = {"attempt", "trial", "attempt", "stable"};
    const struct kv_item **items[] = {&last, &d->trial.item, &again,
                                      &d->stable.item};
    for (size_t i = 0; i < count_of(names); i++) {
        const enum status st =
            inventory_key(c, names[i], &d->arena, items[i], reterr);
        if (st != ST_OK) {
            return st;
        }
    }
    if (d->stable.item == NULL ||
        !stable_parse(d->stable.item->value, d->stable.id)) {
        d->stable.id[0] = '\0';
    }
    if (d->trial.item != NULL && trial_parse(d->trial.item->value, &trial)) {
        memcpy(d->trial.id, trial.release, sizeof d->trial.id);
        memcpy(d->running_attempt, trial.attempt, sizeof d->running_attempt);
        while (record_word(&trial.machines).size > 0) {
            d->machines_on_trial++;
        }
    }
    if (last == NULL || again == NULL ||
        !bytes_equal(record_field(last->value, "attempt"),
                     record_field(again->value, "attempt"))) {
        return ST_OK;
    }
    const struct bytes error = record_field(again->value, "error");
    const bool is_running = bytes_equal(record_field(again->value, "attempt"),
                                        bytes_of(trial.attempt));
    /* A deployer of 0.11.0 leaves the key when it succeeds, and the undo of a
     * deployment restores both keys in one revision. */
    const bool is_superseded =
        d->stable.item != NULL &&
        d->stable.item->mod_revision >= again->mod_revision;
    if (!is_superseded && (error.size > 0 || !is_running)) {
        d->failed.item = again;
        (void)record_id(record_field(again->value, "release"), d->failed.id,
                        sizeof d->failed.id);
        record_printable(error.size > 0 ? error : bytes_of(UNFINISHED),
                         d->failure, sizeof d->failure);
    }
    return ST_OK;
}

/* A user may be allowed to read the releases but not their messages. */
static const char *read_message(struct inventory c, const char *release,
                                struct arena *arena)
{
    const struct kv_item *item;
    char name[sizeof "messages/" + RELEASE_ID_SIZE];
    char message[RELEASE_MESSAGE_SIZE] = "";
    scoped_arena scratch = {0};
    (void)snprintf(name, sizeof name, "messages/%s", release);
    if (inventory_key(c, name, &scratch, &item, NULL) == ST_OK &&
        item != NULL) {
        record_message(item->value, message);
    }
    return arena_text(arena, bytes_of(message));
}

/* The undo of a deployment restores the key of its attempt, without an error.
 */
static bool was_deployed(const struct deployment *d, const char *release)
{
    for (size_t i = 0; i < d->releases_count; i++) {
        if (strcmp(d->releases[i].id, release) == 0) {
            return d->releases[i].item->version > 1;
        }
    }
    return false;
}

static void add_attempt(struct deployment *d, const struct kv_item *item)
{
    const struct bytes attempt = record_field(item->value, "attempt");
    const struct bytes error = record_field(item->value, "error");
    struct deployment_failure f = {.release.item = item};
    (void)record_id(record_field(item->value, "release"), f.release.id,
                    sizeof f.release.id);
    record_message(record_field(item->value, "message"), f.message);
    record_printable(error.size > 0 ? error : bytes_of(UNFINISHED), f.error,
                     sizeof f.error);
    const bool is_last =
        d->failed.item != NULL &&
        bytes_equal(attempt, record_field(d->failed.item->value, "attempt"));
    const bool is_running = bytes_equal(attempt, bytes_of(d->running_attempt));
    if (is_last) {
        memcpy(d->failed_message, f.message, sizeof f.message);
    } else if (error.size > 0 ||
               (!is_running && !was_deployed(d, f.release.id))) {
        d->earlier[d->earlier_count++] = f;
    }
}

/* These have the rights of the messages, which the user may lack. */
static enum status read_attempts(struct inventory c, struct deployment *d,
                                 struct fault *reterr)
{
    struct inventory_keys keys;
    enum status st = inventory_attempts(c, &d->arena, &keys, reterr);
    if (st != ST_OK) {
        return st == ST_DENIED ? ST_OK : st;
    }
    d->earlier =
        arena_new(&d->arena, INVENTORY_ATTEMPTS_MAX, sizeof *d->earlier);
    const size_t prefix_size = inventory_folder(c, &d->arena, "").key.size;
    for (size_t i = 0;
         st == ST_OK && i < keys.count && i < INVENTORY_ATTEMPTS_MAX; i++) {
        const struct kv_item *item;
        const char *name =
            arena_text(&d->arena, bytes_after(keys.items[i].key, prefix_size));
        st = inventory_key(c, name, &d->arena, &item, reterr);
        if (st == ST_OK && item != NULL) {
            add_attempt(d, item);
        }
    }
    return st;
}

enum status deployment_read(struct inventory c, struct deployment *ret,
                            struct fault *reterr)
{
    *ret = (struct deployment){.releases = NULL};
    enum status st = read_pointers(c, ret, reterr);
    if (st == ST_OK) {
        st = inventory_releases(c, &ret->arena, &ret->releases,
                                &ret->releases_count, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    ret->messages = (const char **)arena_new(
        &ret->arena, ret->releases_count + 1, sizeof *ret->messages);
    for (size_t i = 0; i < ret->releases_count; i++) {
        ret->messages[i] = read_message(c, ret->releases[i].id, &ret->arena);
    }
    st = read_attempts(c, ret, reterr);
    st = st == ST_OK ? inventory_fleet(c, &ret->fleet, reterr) : st;
    ret->agents =
        arena_new(&ret->arena, ret->fleet.count + 1, sizeof *ret->agents);
    return st;
}

void deployment_fini(struct deployment *d)
{
    arena_fini(&d->fleet.arena);
    arena_fini(&d->arena);
}

static void set_presence(struct deployment *d, const struct machine_row *row,
                         enum agent_presence presence)
{
    const struct fleet_machine *m =
        d->fleet.count > 0 ? inventory_find(&d->fleet, row->name) : NULL;
    if (m != NULL) {
        d->agents[m - d->fleet.machines] = presence;
    }
}

static enum agent_presence presence_in(const struct service_row *row)
{
    if (row->code != NULL) {
        /* An agent that finds its service unhealthy works. */
        return strcmp(row->code, SERVICE_UNHEALTHY_CODE) == 0 ? AGENT_RUNNING
                                                              : AGENT_FAILING;
    }
    return strcmp(row->state, "running") == 0   ? AGENT_RUNNING
           : strcmp(row->state, "stopped") == 0 ? AGENT_STOPPED
                                                : AGENT_UNREPORTED;
}

void deployment_find_agents(struct deployment *d, const char *service,
                            const struct overview *o)
{
    for (size_t i = 0; i < o->machines_count; i++) {
        /* A machine that is up and reports no units may still run an agent. */
        const struct machine_row *m = &o->machines[i];
        if (m->state != MACHINE_UP || m->services[0] != '\0') {
            set_presence(d, m, AGENT_UNREPORTED);
        }
    }
    for (size_t i = 0; i < o->groups_count; i++) {
        const struct service_group *g = &o->groups[i];
        const bool is_agent = strcmp(g->row.kind, "agent") == 0 &&
                              strcmp(g->row.name, service) == 0;
        for (size_t k = 0; is_agent && k < g->count; k++) {
            set_presence(d, g->machines[k], presence_in(&g->row));
        }
    }
}

const char *agent_presence_text(enum agent_presence presence)
{
    static const char *const texts[] = {"", "running", "failing", "stopped",
                                        "not reported"};
    return texts[presence];
}

const char *deployment_condition(const struct deployment *d, size_t machine)
{
    const struct report *r = &d->fleet.machines[machine].report;
    const enum agent_presence agent = d->agents[machine];
    const bool is_behind =
        d->stable.item != NULL && strcmp(r->confirmed, d->stable.id) != 0;
    const struct {
        bool applies;
        const char *text;
    } conditions[] = {{agent >= AGENT_FAILING, agent_presence_text(agent)},
                      {r->unhealthy[0] != '\0', "unhealthy"},
                      {r->state != REPORT_IDLE, report_state_name(r->state)},
                      {is_behind, "behind"},
                      {r->drift[0] != '\0', "drifted"},
                      {agent == AGENT_UNKNOWN, "as last reported"}};
    for (size_t i = 0; i < count_of(conditions); i++) {
        if (conditions[i].applies) {
            return conditions[i].text;
        }
    }
    return "ok";
}

bool deployment_may_be_outdated(const struct deployment *d, size_t machine)
{
    const enum report_state state = d->fleet.machines[machine].report.state;
    const bool is_at_work = state == REPORT_CHECKING ||
                            state == REPORT_CHECKED || state == REPORT_RUNNING;
    return is_at_work && d->agents[machine] == AGENT_UNKNOWN;
}
