/* Random edits, operations and accidents, with faults between all steps. */

#include "tests/cmd/share/simulation.h"

struct backup {
    struct tree files;
    struct buf ledger;
    uint64_t serial;
};

struct backups {
    struct backup of[MACHINES];
    struct cluster cluster;
};

static void back_up(struct backups *b, struct machine *m)
{
    bool is_whole = m->journal_count == 0 && m->service != SERVICE_MISSING &&
                    !m->is_in_round && !m->has_packaged;
    each_path(p)
    {
        is_whole &= !m->files.at[p].is_open;
    }
    if (is_whole) {
        trace(m, "is backed up");
        b->of[m->index].files = m->files;
        b->of[m->index].serial = m->serial;
        buf_clear(&b->of[m->index].ledger);
        buf_append(&b->of[m->index].ledger, buf_bytes(&m->saved));
    }
    if (sim.cluster.verdict.holder[0] == '\0') {
        trace(NULL, "is backed up");
        b->cluster = sim.cluster;
    }
}

static void boot(struct machine *m)
{
    if (m->service < SERVICE_OFF) {
        service_start(m);
    }
}

void machine_connect(struct machine *m, bool is_connected)
{
    trace(m, is_connected ? "is connected" : "is cut off");
    m->is_cut = !is_connected;
    machine_wake(m);
}

void machine_remove(struct machine *m)
{
    machine_power_off(m);
    machine_connect(m, false);
    trace(m, "is removed");
    sim.cluster.records[m->index] = (struct machine_record){0};
    cluster_notify(m);
}

void machine_replace(struct machine *m)
{
    machine_power_off(m);
    buf_clear(&m->saved);
    m->packaged_count = m->serial = 0;
    m->has_packaged = false;
    machine_connect(m, true);
}

/* An edit before the share's first look would hide that the files are old. */
static void restore_machine(const struct backups *b, struct machine *m)
{
    static const char *const parts[] = {"/etc", "ledger", "image", "no ledger"};
    const struct backup *old = &b->of[m->index];
    const size_t part = pick(count_of(parts));
    if (m->service == SERVICE_MISSING || m->has_packaged) {
        return;
    }
    machine_power_off(m);
    trace(m, "gets from a backup: %s", parts[part]);
    if (part == 0 || part == 2) {
        user_abandon(m);
        m->files = old->files;
        m->serial = old->serial;
        trace_files(m);
    }
    if (part != 0) {
        buf_clear(&m->saved);
    }
    if (part == 1 || part == 2) {
        buf_append(&m->saved, buf_bytes(&old->ledger));
    }
    boot(m);
    m->is_spared = true;
    simulate(10 * SECOND_NS);
    m->is_spared = false;
}

/* With the same ID, only a machine that looks before the serial number has
 * caught up can notice it. */
void restore_cluster(const struct cluster *old)
{
    const bool has_faults = sim.has_faults;
    bool keeps_id = pick(2) == 0 && old->id == sim.cluster.id;
    each_machine(m)
    {
        keeps_id &= !m->is_cut && m->right == CLAIM_ALLOWED && !m->was_off &&
                    m->service != SERVICE_MISSING &&
                    m->world.ledger.verdict_serial > old->verdict.serial;
    }
    each_machine(m)
    {
        keeps_id &= !m->is_in_round && !m->is_dead;
    }
    each_machine(m)
    {
        if (!keeps_id) {
            machine_kill(m);
        }
    }
    const uint64_t id = keeps_id ? sim.cluster.id : prng_next(&sim.prng);
    trace(NULL, "is restored with %s ID", keeps_id ? "its" : "a new");
    user_abandon(NULL);
    sim.cluster = *old;
    sim.cluster.id = id;
    trace_files(NULL);
    cluster_notify(NULL);
    sim.has_faults = false;
    simulate(3 * SECOND_NS);
    sim.has_faults = has_faults;
}

/* An installation cannot be taken back in a directory that is gone. */
static void displace_root(struct machine *m)
{
    if (m->journal_count > 0) {
        return;
    }
    disk_displace_root(m);
    for (size_t left = pick(4); left > 0; left--) {
        user_edit(pick_machine());
        simulate(pick_ms(8000));
    }
    for (machine_power_off(m); pick(2) == 0;) {
        simulate(pick_ms(5000));
    }
    disk_return_root(m);
    boot(m);
}

static void toggle_service(struct machine *m)
{
    if (m->service == SERVICE_RUNNING && pick(2) == 0) {
        trace(m, "has its service stopped");
        m->service = SERVICE_OFF;
        m->was_off = true;
    } else if (m->service != SERVICE_MISSING && m->journal_count == 0) {
        service_start(m);
    }
}

static void operate(struct machine *m, uint16_t *package)
{
    const size_t dice = pick(12);
    if (dice < 2) {
        user_open(m);
    } else if (dice < 4) {
        user_close(m);
    } else if (dice < 6) {
        *package = pick(4) == 0 ? line_new(LINE_PACKAGED, 0) : *package;
        package_upgrade(m, *package);
    } else if (dice == 6) {
        package_purge(m);
    } else if (dice < 9) {
        package_install(m);
    } else if (dice == 9) {
        toggle_service(m);
    } else {
        user_request(m, dice == 10 ? REQUEST_RESET : REQUEST_PUBLISH);
    }
}

void storm(enum weather weather)
{
    struct backups b = {0};
    uint16_t package = line_new(LINE_PACKAGED, 0);
    const size_t pause_ms = pick(2) == 0 ? 3000 : 15000;
    each_machine(m)
    {
        back_up(&b, m);
    }
    sim.has_faults = true;
    sim.is_distant = pick(4) == 0;
    sim.steps_max = pick(3);
    for (size_t left = 3 + pick(30); left > 0; left--) {
        struct machine *m = pick_machine();
        const size_t dice = pick(16 + 6 * (size_t)weather);
        if (sim.displaces_roots && dice < 3) {
            displace_root(m);
        } else if (dice < 10) {
            user_edit(m);
        } else if (dice < 12) {
            user_edit(NULL);
        } else if (dice < 15) {
            machine_connect(m, m->is_cut || pick(3) == 0);
        } else if (dice == 15) {
            (sim.loses_unsynced_data ? machine_cut_power
                                     : machine_power_off)(m);
            boot(m);
        } else if (dice < 22) {
            operate(m, &package);
        } else if (dice < 25) {
            back_up(&b, m);
        } else if (dice < 27) {
            restore_machine(&b, m);
        } else {
            restore_cluster(&b.cluster);
        }
        simulate(pick_ms(pause_ms));
    }
    sim.has_faults = false;
    each_machine(m)
    {
        machine_connect(m, true);
        user_close(m);
        buf_fini(&b.of[m->index].ledger);
    }
    settle();
}
