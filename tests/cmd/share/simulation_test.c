/* The stories of the simulation.
 *
 * SEED is the first seed, and SHARE_SEEDS their number. With SHARE_SEEDS=1, the
 * run is traced. */

#include <inttypes.h>
#include <stdlib.h>

#include "tests/cmd/share/simulation.h"
#include "tests/support/test.h"

static void story_of_edits(void)
{
    storm(WEATHER_EDITS);
    resolve();
}

static void story_of_operations(void)
{
    storm(WEATHER_OPERATIONS);
    resolve();
}

static void story_of_restores(void)
{
    storm(WEATHER_RESTORES);
    resolve();
}

static void story_of_restricted_machines(void)
{
    const bool has_trials = pick(2) == 0;
    each_machine(m)
    {
        m->right = has_trials ? CLAIM_ALLOWED : CLAIM_UNSUPPORTED;
    }
    pick_machine()->right = has_trials ? CLAIM_DENIED : CLAIM_UNSUPPORTED;
    story_of_operations();
}

static void story_of_appends_with_faults(void)
{
    sim.only_appends = true;
    storm(WEATHER_EDITS);
    resolve();
    require_no_doubles();
}

static void story_of_appends(void)
{
    sim.only_appends = true;
    for (size_t left = 3 + pick(20); left > 0; left--) {
        user_edit(pick(8) == 0 ? NULL : pick_machine());
        simulate(pick_ms(6000));
    }
    settle_in_agreement();
    require_no_doubles();
}

static void story_of_one_edit(void)
{
    const uint16_t line = line_new(LINE_GOOD, 0);
    const uint64_t loads = sim.loads;
    user_write(pick(4) == 0 ? NULL : pick_machine(), AT_D_X, 0, line);
    simulate(10 * SECOND_NS);
    require_everywhere(AT_D_X, line, true);
    settle_in_agreement();
    require(sim.loads - loads == MACHINES, "a daemon is reloaded twice");

    const uint64_t actions = sim.actions;
    each_machine(m)
    {
        machine_kill(m);
    }
    settle_in_agreement();
    require(sim.actions == actions, "a restart of an idle share has effects");
}

/* The editor loses power after one of the parts, and is then out of reach. */
static struct machine *interrupt_an_edit(void)
{
    static const enum path files[] = {AT_A, AT_B, AT_SECOND_ROOT, AT_D_X,
                                      AT_D_E_Z};
    struct machine *editor = pick_machine();
    const bool has_trials = pick(2) == 0;
    each_machine(m)
    {
        m->right = has_trials ? CLAIM_ALLOWED : CLAIM_UNSUPPORTED;
    }
    sim.steps_max = 1 + pick(2);
    sim.parts_until_cut = 1 + pick(2);
    sim.whole_line = line_new(LINE_GOOD, 0);
    sim.whole_count = count_of(files);
    for (size_t i = 0; i < count_of(files); i++) {
        user_write(editor, files[i], 0, (uint16_t)sim.whole_line);
    }
    simulate(60 * SECOND_NS);
    require(editor->is_cut, "the edit is not published");
    machine_cut_power(editor);
    each_machine(m)
    {
        require(m == editor || (state_of(m) == SHARE_BLOCKED &&
                                m->world.facts.mark[0] != '\0'),
                "machine %zu does not warn of half an edit", m->index);
    }
    return editor;
}

static void story_of_an_interrupted_edit(void)
{
    struct machine *editor = interrupt_an_edit();
    user_request(&sim.machines[(editor->index + 1) % MACHINES], REQUEST_RESET);
    simulate(30 * SECOND_NS);
    sim.parts_until_cut = pick(2); /* once more */
    for (int i = 0; i < 2; i++) {
        machine_connect(editor, true);
        simulate(60 * SECOND_NS);
    }
    settle_in_agreement();
    require_everywhere(AT_A, sim.whole_line, true);
}

/* The editor may have seen its first parts in the cluster before it is gone. */
static void story_of_an_abandoned_edit(void)
{
    struct machine *editor = interrupt_an_edit();
    if (pick(2) == 0) {
        sim.steps_max = sim.parts_until_cut = 1;
        machine_connect(editor, true);
        simulate(60 * SECOND_NS);
    }
    struct machine *other = &sim.machines[(editor->index + 1) % MACHINES];
    const bool is_incomplete = sim.cluster.mark[0] != '\0';
    user_request(other, REQUEST_PUBLISH);
    simulate(60 * SECOND_NS);
    require(state_of(other) == SHARE_IDLE, "--publish does not end the mark");
    require(text_has(text_of(&sim.cluster.files.at[AT_A].entry),
                     sim.whole_line) != is_incomplete,
            "--publish leaves the first part");
    machine_connect(editor, true);
    settle();
    resolve();
}

static void require_one_victim(size_t line)
{
    const unsigned victims = sim.lines[line].victims;
    require((victims & (victims - 1)) == 0, "several daemons load typo %zu",
            line);
}

/* It is made on one machine, on the mount, or by a playbook on all. */
static void story_of_typos(void)
{
    sim.is_distant = pick(2) == 0;
    for (size_t left = 3; left > 0; left--) {
        const uint16_t typo = line_new(LINE_TYPO, 0);
        const size_t where = pick(4), gap_ms = pick(2) == 0 ? 300 : 9000;
        const enum path p = pick(2) == 0 ? AT_A : AT_D_X;
        struct machine *editor = where == 0 ? NULL : pick_machine();
        if (pick(2) == 0) {
            user_write(pick_machine(), AT_B, 0, line_new(LINE_GOOD, 0));
            simulate(pick_ms(7000));
        }
        for (size_t i = 0; i < (where < 2 ? 1 : MACHINES); i++) {
            user_write(where < 2 ? editor : &sim.machines[i], p, 0, typo);
            simulate(pick_ms(gap_ms));
        }
        if (pick(2) == 0) {
            user_write(pick_machine(), AT_B, 0, line_new(LINE_GOOD, 0));
        }
        settle();
        require_one_victim(typo);
        const uint16_t correction = line_new(LINE_GOOD, 0);
        for (size_t i = 0; i < (where < 2 ? 1 : MACHINES); i++) {
            user_write(where < 2 ? editor : &sim.machines[i], p, typo,
                       correction);
            simulate(pick_ms(gap_ms));
        }
        settle_in_agreement();
        require_one_victim(typo);
        require_everywhere(p, correction, true);
    }
}

/* The others find out one at a time, and run again on their earlier files. */
static void story_of_a_line_for_one_machine(void)
{
    struct machine *editor = pick_machine();
    user_write(editor, AT_A, 0, line_new(LINE_LOCAL, editor->index));
    for (size_t i = 0; i < 3000; i++) {
        size_t installing = 0;
        simulate(10 * MS_NS);
        each_machine(m)
        {
            installing += m->journal_count > 0;
        }
        require(installing < 2, "two machines try unconfirmed files at once");
    }
    settle();
    each_machine(m)
    {
        require(m->service == SERVICE_RUNNING, "a daemon stays down");
    }
    user_mend(editor);
    settle_in_agreement();
}

/* Each task runs on all machines, and the second replaces the first's line. */
static void story_of_a_playbook(void)
{
    const uint16_t lines[] = {0, line_new(LINE_GOOD, 0),
                              line_new(LINE_GOOD, 0)};
    const size_t gap_ms = pick(2) == 0 ? 300 : 6000;
    for (size_t task = 1; task < count_of(lines); task++) {
        const size_t first = pick(MACHINES);
        for (size_t i = 0; i < MACHINES; i++) {
            user_write(&sim.machines[(first + i) % MACHINES], AT_A,
                       lines[task - 1], lines[task]);
            simulate(pick_ms(gap_ms));
        }
        simulate(SECOND_NS);
    }
    settle_in_agreement();
    require_everywhere(AT_A, lines[1], false);
    require_everywhere(AT_A, lines[2], true);
    require_no_doubles();
}

static void story_of_packages(void)
{
    const uint16_t line = line_new(LINE_PACKAGED, 0);
    const struct tree before = sim.cluster.files;
    struct machine *purged = pick_machine();
    package_purge(purged);
    settle();
    package_install(purged);
    settle_in_agreement();
    require_same(purged, &before, "the one before the purge");
    each_machine(m)
    {
        require(entry_equal(&tree_of(NULL)->at[AT_CONFFILE].entry,
                            &before.at[AT_CONFFILE].entry),
                "a package's change is published before all machines have it");
        package_upgrade(m, line);
        settle_in_agreement();
    }
    require(text_has(text_of(&tree_of(NULL)->at[AT_CONFFILE].entry), line),
            "a change that all machines have is not published");
}

/* The replacement gets the new package before or after the others publish it.
 */
static void story_of_a_removed_machine(void)
{
    const uint16_t line = line_new(LINE_PACKAGED, 0);
    struct machine *dead = pick_machine();
    const bool is_removed = pick(2) == 0;
    machine_connect(dead, false);
    each_machine(m)
    {
        package_upgrade(m, line);
    }
    simulate(60 * SECOND_NS);
    if (is_removed) {
        machine_remove(dead);
        simulate(60 * SECOND_NS);
    }
    require(text_has(text_of(&tree_of(NULL)->at[AT_CONFFILE].entry), line) ==
                is_removed,
            "only a machine of the cluster may hold a package's change back");
    machine_replace(dead);
    settle_in_agreement();
    require_everywhere(AT_CONFFILE, line, true);
    require(text_has(text_of(&tree_of(NULL)->at[AT_CONFFILE].entry), line),
            "a change that all machines have is not published");
}

static void story_of_obstacles(void)
{
    sim.has_obstacles = true;
    story_of_edits();
}

/* One machine has a dump, and another an immutable file. */
static void story_of_paths_that_stop_only_themselves(void)
{
    struct machine *m = &sim.machines[0], *locked = &sim.machines[1 + pick(2)];
    const uint16_t dump = line_new(LINE_LARGE, 0);
    const uint16_t line = line_new(LINE_GOOD, 0), held = line_new(LINE_GOOD, 0);
    user_chattr(locked, AT_B, true);
    user_write(m, pick(2) == 0 ? AT_D_X : AT_CONFFILE, 0, dump);
    user_write(m, AT_B, 0, held);
    user_write(m, AT_A, 0, line);
    settle();
    require_everywhere(AT_A, line, true);
    require(m->world.decision.counts[PATH_STUCK] == 1 &&
                locked->world.decision.counts[PATH_STUCK] == 1,
            "a path that is not carried is not named");
    user_chattr(locked, AT_B, false);
    user_mend(m);
    settle_in_agreement();
    require_everywhere(AT_B, held, true);
}

/* As pg_dropcluster does, without the package manager. */
static void story_of_a_removed_configuration(void)
{
    struct machine *m = pick_machine();
    const struct tree before = sim.cluster.files;
    const enum path first = pick(2) == 0 ? AT_ROOT : AT_A;
    for (enum path p = PATHS; p-- > first;) {
        if (p != AT_SECOND_ROOT) {
            tree_put(m, p, ENTRY_MISSING);
        }
    }
    machine_wake(m);
    settle();
    require(state_of(m) == SHARE_LOST, "a removed root is taken for an edit");
    user_request(m, REQUEST_RESET);
    settle_in_agreement();
    require_same(m, &before, "the one before the removal");
}

/* The others go on meanwhile, and the machine may boot. Then its root returns,
 * or a command chooses a side. */
static void story_of_a_displaced_root(void)
{
    struct machine *m = pick_machine();
    struct machine *other = &sim.machines[(m->index + 1) % MACHINES];
    const size_t end = pick(4);
    sim.keeps_own_writes = end >= 2 && pick(2) == 0;
    if (sim.keeps_own_writes) {
        daemon_write(m, AT_B);
        settle_in_agreement();
    }
    user_write(other, AT_B, 0, line_new(LINE_GOOD, 0));
    simulate(pick_ms(12000));
    while (m->journal_count > 0) {
        simulate(10 * MS_NS);
    }
    disk_displace_root(m);
    const bool has_root = m->files.at[AT_ROOT].entry.kind != ENTRY_NONE;
    const uint16_t line = line_new(LINE_GOOD, 0);
    const struct entry stray = m->files.at[AT_A].entry;
    user_write(other, AT_A, 0, line);
    for (size_t left = pick(3); left > 0; left--) {
        machine_power_off(m);
        simulate(pick_ms(5000));
    }
    settle();
    require(state_of(m) == SHARE_LOST,
            "another directory is taken for an edit");
    require_same(other, tree_of(NULL), "the cluster's");
    if (end == 0 && has_root) {
        m->is_displaced = false;
        user_request(m, REQUEST_PUBLISH);
        settle_in_agreement();
        require_everywhere(AT_A, text_of(&stray)->lines[0], true);
        return;
    }
    if (end == 1) {
        m->is_displaced = false;
        user_request(m, REQUEST_RESET);
    } else {
        disk_return_root(m);
    }
    settle_in_agreement();
    require_everywhere(AT_A, line, true);
}

/* A restored copy has nothing that could be taken for an edit. */
static void story_of_a_copied_root(void)
{
    struct machine *m = pick_machine();
    m->directory++;
    machine_wake(m);
    settle_in_agreement();
    const uint16_t line = line_new(LINE_GOOD, 0);
    user_write(m, AT_A, 0, line);
    settle_in_agreement();
    require_everywhere(AT_A, line, true);
}

static void story_of_displaced_roots_with_faults(void)
{
    sim.displaces_roots = true;
    story_of_edits();
}

/* A script's edits leave no pause for a trial. */
static void story_of_continuous_edits(void)
{
    struct machine *m = pick_machine();
    const uint16_t first = line_new(LINE_GOOD, 0);
    user_write(m, AT_A, 0, first);
    for (size_t i = 0; i < 30; i++) {
        user_write(m, AT_B, 0, line_new(LINE_GOOD, 0));
        simulate(3 * SECOND_NS);
    }
    require(text_has(text_of(&tree_of(NULL)->at[AT_A].entry), first),
            "edits that never pause are never published");
    settle_in_agreement();
}

/* However long a typo has stood, its correction gets a whole trial. */
static void story_of_a_failed_correction(void)
{
    struct machine *m = pick_machine();
    uint16_t last = 0;
    for (size_t i = 0; i < 3; i++) {
        const uint16_t typo = line_new(LINE_TYPO, 0);
        user_write(m, AT_B, 0, line_new(LINE_GOOD, 0));
        simulate(pick_ms(4000));
        user_write(m, AT_A, last, typo);
        settle();
        require_one_victim(typo);
        last = typo;
    }
    user_request(m, REQUEST_PUBLISH);
    settle();
    user_request(m, REQUEST_RESET);
    settle_in_agreement();
}

/* The other files continue, and no event announces the end of the hold. */
static void story_of_a_held_file(void)
{
    struct machine *m = pick_machine();
    const uint16_t line = line_new(LINE_GOOD, 0);
    m->has_held_file = true;
    user_write(pick_machine(), AT_A, 0, line);
    for (size_t i = 0; i < 20; i++) {
        user_write(m, AT_B, 0, line_new(LINE_GOOD, 0));
        simulate(pick_ms(2000) + SECOND_NS);
    }
    require_everywhere(AT_A, line, true);
    m->has_held_file = false;
    settle_in_agreement();
}

static void story_of_a_standby(void)
{
    const uint16_t line = line_new(LINE_GOOD, 0);
    struct machine *editor = pick_machine();
    sim.cluster.is_standby = true;
    user_write(editor, AT_B, 0, line_new(LINE_GOOD, 0));
    user_write(NULL, AT_A, 0, line);
    settle();
    require_everywhere(AT_A, line, true);
    user_request(editor, REQUEST_RESET);
    settle_in_agreement();
}

static struct machine *await_installation(void)
{
    for (size_t i = 0; i < 5000; i++) {
        simulate(MS_NS);
        each_machine(m)
        {
            if (m->journal_count > 0) {
                return m;
            }
        }
    }
    require(false, "no machine tries a change on the mount");
    return sim.machines;
}

/* The typo is undone while the machine that has tried it is away. */
static void story_of_a_crash_in_a_trial(void)
{
    user_write(NULL, AT_A, 0, line_new(LINE_TYPO, 0));
    struct machine *m = await_installation();
    simulate(pick_ms(60));
    machine_kill(m);
    user_mend(NULL);
    settle_in_agreement();
}

/* The received line must not come back as that machine's edit. */
static void story_of_a_crash_after_a_commit(void)
{
    const uint16_t line = line_new(LINE_GOOD, 0);
    user_write(NULL, AT_A, 0, line);
    struct machine *m = await_installation();
    while (m->journal_count > 0 && sim.failure[0] == '\0') {
        simulate(MS_NS);
    }
    machine_kill(m);
    user_write(NULL, AT_A, line, line_new(LINE_GOOD, 0));
    settle_in_agreement();
    require_everywhere(AT_A, line, false);
}

/* The editor has not synced its files, but the share has seen them. */
static void story_of_a_power_cut(void)
{
    struct machine *m = pick_machine();
    const uint16_t added = line_new(LINE_GOOD, 0),
                   line = line_new(LINE_GOOD, 0);
    user_write(m, AT_D_X, 0, added);
    user_write(m, AT_A, 0, line);
    simulate(SECOND_NS + pick_ms(30000));
    machine_cut_power(m);
    service_start(m);
    settle_in_agreement();
    require_everywhere(AT_D_X, added, true);
    require_everywhere(AT_A, line, true);
}

static void story_of_power_cuts_with_faults(void)
{
    sim.loses_unsynced_data = true;
    story_of_operations();
}

/* The daemon passes the correction, which says nothing about the typo. */
static void story_of_a_quick_correction(void)
{
    struct machine *m = pick_machine();
    user_write(m, AT_A, 0, line_new(LINE_TYPO, 0));
    for (size_t i = 0; i < 1000 && m->beat_ns == NEVER; i++) {
        simulate(MS_NS); /* until it has the claim */
    }
    user_mend(m);
    settle_in_agreement();
}

/* The other files continue. */
static void story_of_a_slow_writer(void)
{
    struct machine *m = pick_machine();
    for (size_t i = 0; i < 3; i++) {
        user_open(m);
    }
    const uint16_t line = line_new(LINE_GOOD, 0);
    user_write(pick_machine(), AT_D_X, 0, line);
    settle();
    require_everywhere(AT_D_X, line, true);
    user_close(m);
    settle_in_agreement();
}

static void story_of_a_silent_holder(void)
{
    const uint16_t line = line_new(LINE_GOOD, 0);
    user_write(&sim.machines[0], AT_A, 0, line_new(LINE_GOOD, 0));
    simulate(pick_ms(4000) + SECOND_NS);
    machine_connect(&sim.machines[0], false);
    user_write(&sim.machines[1], AT_A, 0, line);
    simulate(25 * SECOND_NS);
    require(text_has(text_of(&sim.machines[2].running.at[AT_A].entry), line),
            "a machine that is cut off holds the others up");
    machine_connect(&sim.machines[0], true);
    settle_in_agreement();
}

/* The shared file changes again before the command has replaced it. */
static void story_of_a_late_change(void)
{
    struct machine *m = pick_machine();
    const uint16_t old = text_of(&m->files.at[AT_A].entry)->lines[0];
    user_write(m, AT_A, old, line_new(LINE_GOOD, 0));
    user_write(NULL, AT_A, old, line_new(LINE_GOOD, 0));
    settle();
    require(state_of(m) == SHARE_BLOCKED, "edits of one line do not conflict");
    user_write(&sim.machines[(m->index + 1) % MACHINES], AT_A, 0,
               line_new(LINE_GOOD, 0));
    simulate(pick_ms(6000));
    user_request(m, REQUEST_PUBLISH);
    settle();
    resolve();
}

/* That ledger knows nothing of the purge, and no base has moved since. */
static void story_of_an_old_ledger(void)
{
    struct machine *m = pick_machine();
    scoped_buf old = {0};
    buf_append(&old, buf_bytes(&m->saved));
    machine_connect(m, false);
    simulate(SECOND_NS);
    package_purge(m);
    simulate(5 * SECOND_NS);
    machine_kill(m);
    package_install(m);
    m->has_packaged = false;
    m->packaged_count = 0;
    buf_clear(&m->saved);
    buf_append(&m->saved, buf_bytes(&old));
    machine_connect(m, true);
    settle();
    require(state_of(m) == SHARE_LOST, "an old ledger makes edits appear");
    resolve();
}

static void story_of_old_files_in_an_outage(void)
{
    struct machine *m = pick_machine();
    const struct tree old = m->files;
    user_write(m, AT_A, 0, line_new(LINE_GOOD, 0));
    settle_in_agreement();
    machine_connect(m, false);
    machine_power_off(m);
    m->files = old;
    simulate(5 * SECOND_NS);
    user_write(m, AT_B, 0, line_new(LINE_GOOD, 0));
    machine_connect(m, true);
    settle();
    require(state_of(m) == SHARE_LOST, "old files are taken for an edit");
    resolve();
}

/* A playbook replaces a directory by a file, but one machine has missed that,
 * and has a file of its own there. */
static void story_of_an_occupied_directory(void)
{
    struct machine *m = &sim.machines[0], *other = &sim.machines[1];
    machine_connect(m, false);
    user_write(m, AT_IGNORED, 0, line_new(LINE_PACKAGED, 0));
    user_write(other, AT_D_X, 0, line_new(LINE_GOOD, 0));
    simulate(2 * SECOND_NS);
    user_write(other, AT_D, 0, line_new(LINE_GOOD, 0));
    simulate(20 * SECOND_NS);
    machine_connect(m, true);
    settle();
    resolve();
}

/* One machine removes a directory while another adds a file to it. */
static void story_of_a_contested_directory(void)
{
    user_write(NULL, AT_D_X, 0, line_new(LINE_GOOD, 0));
    settle_in_agreement();
    const uint16_t line = line_new(LINE_GOOD, 0);
    const size_t first = pick(2);
    for (size_t i = 0; i < 2; i++) {
        if (i == first) {
            user_remove(&sim.machines[0], AT_D);
        } else {
            user_write(&sim.machines[1], AT_D_Y, 0, line);
        }
        simulate(pick_ms(2000));
    }
    settle_in_agreement();
    require_everywhere(AT_D_Y, line, true);
}

/* The only file that the backup lacks is one that a package has changed. */
static void story_of_a_restore_after_an_upgrade(void)
{
    const struct cluster old = sim.cluster;
    const uint16_t line = line_new(LINE_PACKAGED, 0);
    struct machine *m = pick_machine();
    user_write(m, AT_CONFFILE, 0, line_new(LINE_GOOD, 0));
    settle_in_agreement();
    package_upgrade(m, line);
    settle();
    restore_cluster(&old);
    settle();
    require(state_of(m) == SHARE_LOST, "a restore is taken for an edit");
    resolve();
}

/* The undo of `rm -r /cluster/etc` brings the files back without the verdict.
 */
static void story_of_an_undone_removal(void)
{
    user_write(pick_machine(), AT_B, 0, line_new(LINE_GOOD, 0));
    settle_in_agreement();
    const uint16_t line = line_new(LINE_GOOD, 0);
    const struct tree before = sim.cluster.files;
    sim.cluster.files = (struct tree){0};
    sim.cluster.verdict = (struct verdict){0};
    cluster_notify(NULL);
    user_write(pick_machine(), AT_A, 0, line);
    settle();
    sim.cluster.files = before;
    sim.cluster.is_undone = true;
    cluster_notify(NULL);
    settle_in_agreement();
    require_everywhere(AT_A, line, true);
}

/* --- restarts --- */

/* One machine may be unable to claim. */
static void story_of_restarts(void)
{
    struct machine *editor = pick(4) == 0 ? NULL : &sim.machines[pick(2)];
    const bool is_restricted = pick(3) == 0;
    uint16_t line = 0;
    sim.restarts = true;
    sim.machines[2].right = is_restricted ? CLAIM_DENIED : CLAIM_ALLOWED;
    for (size_t left = 1 + pick(8); left > 0; left--) {
        simulate(SECOND_NS);
        line = line_new(LINE_GOOD, 0);
        user_write(editor, AT_A, 0, line);
    }
    if (editor != NULL && !is_restricted) {
        simulate(20 * SECOND_NS);
        require_everywhere(AT_A, line, true);
    }
    settle_in_agreement();
    require_everywhere(AT_A, line, true);
    require(sim.most_interrupted == 1, "two services restart at once");
}

/* Two of the three machines have the same lane. */
static void story_of_restarts_in_a_large_fleet(void)
{
    const uint16_t line = line_new(LINE_GOOD, 0);
    sim.restarts = true;
    sim.bystanders = BYSTANDERS_MAX;
    user_write(NULL, AT_A, 0, line);
    settle_in_agreement();
    each_machine(m)
    {
        m->world.ledger.needs_reload = true;
        machine_wake(m);
    }
    settle_in_agreement();
    require_everywhere(AT_A, line, true);
    require(sim.cluster.second_lane.serial > 0, "only one lane is used");
    require(sim.most_interrupted < MACHINES, "all services restart at once");
}

/* The first machine to get a turn is cut off in it. A stopped service needs
 * none. */
static void story_of_a_silent_turn(void)
{
    struct machine *silent = &sim.machines[0], *stopped = &sim.machines[1];
    struct machine *last = &sim.machines[2];
    sim.restarts = true;
    stopped->service = SERVICE_OFF;
    stopped->was_off = true;
    silent->world.ledger.needs_reload = true;
    machine_wake(silent);
    simulate(SECOND_NS);
    machine_connect(silent, false);
    const uint64_t run = last->run;
    stopped->world.ledger.needs_reload = last->world.ledger.needs_reload = true;
    cluster_notify(silent);
    simulate(5 * SECOND_NS);
    require(!stopped->world.ledger.needs_reload, "a stopped service waits");
    require(last->run == run, "a machine does not wait for its turn");
    simulate(15 * SECOND_NS);
    require(last->run != run, "a silent machine keeps its turn");
    machine_connect(silent, true);
    settle_in_agreement();
}

static void story_of_restarts_with_faults(void)
{
    sim.restarts = true;
    story_of_operations();
}

static void story_of_restarts_on_a_standby(void)
{
    sim.restarts = true;
    story_of_a_standby();
}

/* --- a daemon's own writes --- */

/* Users edit before and after them, and machines reboot. */
static void story_of_own_writes(void)
{
    uint16_t last = 0;
    sim.keeps_own_writes = true;
    for (size_t left = 8; left > 0; left--) {
        const uint64_t loads = sim.loads;
        daemon_write(pick_machine(), AT_A);
        settle_in_agreement();
        require(sim.loads == loads, "a daemon's write causes a reload");
        if (pick(2) == 0) {
            machine_power_off(pick_machine());
            simulate(5 * SECOND_NS);
        }
        struct machine *editor = pick(4) == 0 ? NULL : pick_machine();
        const uint16_t typo = pick(3) == 0 ? line_new(LINE_TYPO, 0) : 0;
        last = pick(2) == 0 ? last : 0;
        if (typo != 0) {
            user_write(editor, AT_A, last, typo);
            settle();
        }
        const uint16_t line = line_new(LINE_GOOD, 0);
        user_write(editor, AT_A, typo != 0 ? typo : last, line);
        simulate(SECOND_NS + pick_ms(9000));
        daemon_write(pick_machine(), AT_A);
        settle_in_agreement();
        require_everywhere(AT_A, line, true);
        last = line;
    }
    for (size_t i = 1; i <= sim.lines_count; i++) {
        const struct machine *m = &sim.machines[sim.lines[i].suits];
        require(sim.lines[i].kind != LINE_OWN ||
                    text_has(text_of(&m->files.at[AT_A].entry), i),
                "line %zu of a daemon is lost", i);
    }
}

/* The displaced file cannot simply return then. */
static void story_of_a_daemons_write_before_a_take_back(void)
{
    const uint16_t typo = line_new(LINE_TYPO, 0);
    sim.keeps_own_writes = true;
    user_write(NULL, AT_A, 0, typo);
    struct machine *m = await_installation();
    const struct entry *file = &m->files.at[AT_A].entry;
    while (!text_has(text_of(file), typo) && sim.failure[0] == '\0') {
        simulate(MS_NS / 2);
    }
    daemon_write(m, AT_A);
    const size_t own = sim.lines_count;
    settle();
    require(sim.lines[own].kind == LINE_OWN && text_has(text_of(file), own),
            "the daemon's line is lost");
    require(m->service == SERVICE_RUNNING, "the daemon stays down");
    user_mend(NULL);
    settle_in_agreement();
}

static void story_of_own_writes_with_faults(void)
{
    sim.keeps_own_writes = true;
    story_of_edits();
}

/* --- running --- */

static void begin(uint64_t seed, bool is_traced)
{
    static const enum path files[] = {AT_A, AT_B, AT_SECOND_ROOT};
    memset(&sim, 0, sizeof sim);
    prng_init(&sim.prng, seed);
    sim.now_ns = SECOND_NS;
    sim.cluster.id = 1;
    for (size_t i = 0; i < 3 * count_of(files); i++) {
        user_write(NULL, files[i / 3], 0, line_new(LINE_GOOD, 0));
    }
    user_write(NULL, AT_CONFFILE, 0, line_new(LINE_PACKAGED, 0));
    for (size_t i = 0; i < MACHINES; i++) {
        struct machine *m = &sim.machines[i];
        machine_init(m, i);
        each_path(p)
        {
            tree_put(m, p, &sim.cluster.files.at[p].entry);
        }
        service_start(m);
        m->is_by_hand = false;
    }
    settle_in_agreement();
    sim.is_traced = is_traced;
}

static void run(void (*story)(void), uint64_t usual)
{
    const char *given = getenv("SHARE_SEEDS");
    const uint64_t count = given != NULL ? strtoull(given, NULL, 10) : usual;
    size_t failures = 0;
    for (uint64_t i = 0; i < count && failures < 10; i++) {
        begin(test_seed() + i, count == 1);
        story();
        sim.is_traced = false;
        each_machine(m)
        {
            machine_fini(m);
        }
        arena_fini(&sim.arena);
        if (sim.failure[0] != '\0') {
            (void)fprintf(stderr, "seed %" PRIu64 " FAILED: %s\n",
                          test_seed() + i, sim.failure);
            failures++;
        }
    }
    EXPECT_INT(failures, 0);
}

TEST(simulation, one_edit)
{
    run(story_of_one_edit, 20);
}

TEST(simulation, appends)
{
    run(story_of_appends, 50);
}

TEST(simulation, playbook)
{
    run(story_of_a_playbook, 50);
}

TEST(simulation, typos)
{
    run(story_of_typos, 30);
}

TEST(simulation, line_for_one_machine)
{
    run(story_of_a_line_for_one_machine, 10);
}

TEST(simulation, packages)
{
    run(story_of_packages, 10);
}

TEST(simulation, removed_machine)
{
    run(story_of_a_removed_machine, 10);
}

TEST(simulation, obstacles)
{
    run(story_of_obstacles, 100);
}

TEST(simulation, paths_that_stop_only_themselves)
{
    run(story_of_paths_that_stop_only_themselves, 10);
}

TEST(simulation, removed_configuration)
{
    run(story_of_a_removed_configuration, 10);
}

TEST(simulation, displaced_root)
{
    run(story_of_a_displaced_root, 50);
}

TEST(simulation, copied_root)
{
    run(story_of_a_copied_root, 3);
}

TEST(simulation, displaced_roots_with_faults)
{
    run(story_of_displaced_roots_with_faults, 50);
}

TEST(simulation, continuous_edits)
{
    run(story_of_continuous_edits, 5);
}

TEST(simulation, failed_correction)
{
    run(story_of_a_failed_correction, 20);
}

TEST(simulation, held_file)
{
    run(story_of_a_held_file, 10);
}

TEST(simulation, standby)
{
    run(story_of_a_standby, 5);
}

TEST(simulation, crash_in_a_trial)
{
    run(story_of_a_crash_in_a_trial, 50);
}

TEST(simulation, crash_after_a_commit)
{
    run(story_of_a_crash_after_a_commit, 5);
}

TEST(simulation, power_cut)
{
    run(story_of_a_power_cut, 20);
}

TEST(simulation, power_cuts_with_faults)
{
    run(story_of_power_cuts_with_faults, 50);
}

TEST(simulation, interrupted_edit)
{
    run(story_of_an_interrupted_edit, 20);
}

TEST(simulation, abandoned_edit)
{
    run(story_of_an_abandoned_edit, 20);
}

TEST(simulation, old_ledger)
{
    run(story_of_an_old_ledger, 5);
}

TEST(simulation, old_files_in_an_outage)
{
    run(story_of_old_files_in_an_outage, 5);
}

TEST(simulation, occupied_directory)
{
    run(story_of_an_occupied_directory, 5);
}

TEST(simulation, contested_directory)
{
    run(story_of_a_contested_directory, 5);
}

TEST(simulation, quick_correction)
{
    run(story_of_a_quick_correction, 20);
}

TEST(simulation, slow_writer)
{
    run(story_of_a_slow_writer, 10);
}

TEST(simulation, silent_holder)
{
    run(story_of_a_silent_holder, 5);
}

TEST(simulation, late_change)
{
    run(story_of_a_late_change, 10);
}

TEST(simulation, undone_removal)
{
    run(story_of_an_undone_removal, 10);
}

TEST(simulation, restore_after_an_upgrade)
{
    run(story_of_a_restore_after_an_upgrade, 5);
}

TEST(simulation, restarts)
{
    run(story_of_restarts, 50);
}

TEST(simulation, restarts_in_a_large_fleet)
{
    run(story_of_restarts_in_a_large_fleet, 10);
}

TEST(simulation, silent_turn)
{
    run(story_of_a_silent_turn, 5);
}

TEST(simulation, restarts_with_faults)
{
    run(story_of_restarts_with_faults, 50);
}

TEST(simulation, restarts_on_a_standby)
{
    run(story_of_restarts_on_a_standby, 5);
}

TEST(simulation, own_writes)
{
    run(story_of_own_writes, 20);
}

TEST(simulation, own_writes_before_a_take_back)
{
    run(story_of_a_daemons_write_before_a_take_back, 20);
}

TEST(simulation, own_writes_with_faults)
{
    run(story_of_own_writes_with_faults, 50);
}

TEST(simulation, appends_with_faults)
{
    run(story_of_appends_with_faults, 50);
}

TEST(simulation, edits)
{
    run(story_of_edits, 100);
}

TEST(simulation, operations)
{
    run(story_of_operations, 100);
}

TEST(simulation, restores)
{
    run(story_of_restores, 100);
}

TEST(simulation, restricted_machines)
{
    run(story_of_restricted_machines, 50);
}
