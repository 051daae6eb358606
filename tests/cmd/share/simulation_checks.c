/* What must hold whenever the simulation has come to rest. */

#include "tests/cmd/share/simulation.h"

#define QUIET_NS  (70 * SECOND_NS) /* longer than any timer of the rules */
#define SETTLE_NS (900 * SECOND_NS)

static bool may_differ(struct machine *m, enum path p)
{
    const struct share_path *known = ledger_get(&m->world.ledger, path_key(p));
    return known->package != PACKAGE_NONE || known->obstacle != OBSTACLE_NONE;
}

void require_same(struct machine *m, const struct tree *other, const char *what)
{
    each_path(p)
    {
        const struct entry *e = &m->files.at[p].entry;
        const struct entry here = without_own_lines(e);
        const struct entry there = without_own_lines(&other->at[p].entry);
        require(p == AT_IGNORED || entry_equal(&here, &there) ||
                    may_differ(m, p) ||
                    (other == &m->running && !entry_has_contents(e) &&
                     !entry_has_contents(&other->at[p].entry)),
                "%s of machine %zu differs from %s in silence", path_key(p),
                m->index, what);
    }
}

/* Whether `keelfs status` has something to warn of. */
static bool has_reason(const struct machine *m)
{
    const struct decision *d = &m->world.decision;
    const struct ledger *l = &m->world.ledger;
    return m->world.facts.mark[0] != '\0' ||
           d->counts[PATH_CONFLICT] + d->counts[PATH_BUSY] +
                   d->counts[PATH_STUCK] >
               0 ||
           (d->may_be_standby && d->has_edits) || d->is_known_bad ||
           d->judged == FILES_BAD || outcome_is_bad(l->own_failure.outcome) ||
           outcome_is_bad(l->shared_failure.outcome);
}

static void check_machine(struct machine *m)
{
    struct line_set here = {0};
    tree_collect(&m->files, &here);
    for (size_t i = 1; i <= sim.lines_count; i++) {
        require(!here.has[i] || !line_fails(i, m) || m->was_off ||
                    (sim.lines[i].owners & machine_bit(m)) != 0,
                "machine %zu keeps line %zu, which fails there", m->index, i);
    }
    require(state_of(m) < SHARE_WRITING || state_of(m) == SHARE_BLOCKED,
            "machine %zu waits for ever", m->index);
    require(state_of(m) != SHARE_BLOCKED || has_reason(m),
            "machine %zu is blocked without a reason", m->index);
    if (state_of(m) == SHARE_IDLE) {
        require_same(m, tree_of(NULL), "the cluster's");
        require(m->wake_ns == NEVER || has_reason(m), "idle machine %zu polls",
                m->index);
    }
    if (state_of(m) == SHARE_IDLE && !has_reason(m) && !m->was_off &&
        !m->is_by_hand) {
        require(m->service == SERVICE_RUNNING,
                "the service of machine %zu is down in silence", m->index);
        require_same(m, &m->running, "its daemon's");
    }
}

static void check_lines(void)
{
    struct line_set present = {0};
    tree_collect(tree_of(NULL), &present);
    each_machine(m)
    {
        tree_collect(&m->files, &present);
    }
    for (size_t i = 1; i <= sim.lines_count; i++) {
        const struct line *l = &sim.lines[i];
        require(present.has[i] || l->may_vanish || l->has_copy,
                "line %zu is lost", i);
    }
}

void require_no_doubles(void)
{
    each_path(p)
    {
        struct text t = *text_of(&tree_of(NULL)->at[p].entry);
        while (t.count > 0) {
            const uint16_t line = t.lines[--t.count];
            require(!text_has(&t, line), "line %u is doubled", line);
        }
    }
}

static void await_quiet(void)
{
    const int64_t end_ns = sim.now_ns + SETTLE_NS;
    for (uint64_t before = sim.actions + 1;
         before != sim.actions && sim.failure[0] == '\0';) {
        before = sim.actions;
        simulate(QUIET_NS);
        require(sim.now_ns < end_ns, "the machines never come to rest");
    }
}

/* A round that no event has asked for must find nothing to do. */
void settle(void)
{
    await_quiet();
    trace(NULL, "is quiet");
    const uint64_t before = sim.actions;
    each_machine(m)
    {
        machine_wake(m);
    }
    simulate(SECOND_NS);
    require(sim.actions == before, "a machine has missed something to do");
    await_quiet();
    each_machine(m)
    {
        check_machine(m);
    }
    check_lines();
}

void settle_in_agreement(void)
{
    settle();
    each_machine(m)
    {
        require(state_of(m) == SHARE_IDLE && !has_reason(m),
                "machine %zu still warns", m->index);
    }
}

void require_everywhere(enum path p, size_t line, bool is_present)
{
    each_machine(m)
    {
        require(text_has(text_of(&m->running.at[p].entry), line) == is_present,
                "the daemon of machine %zu %s line %zu", m->index,
                is_present ? "lacks" : "has", line);
    }
}

static void mend_everywhere(void)
{
    user_mend(NULL);
    each_machine(m)
    {
        user_mend(m);
    }
}

/* The commands do not remove a machine's own file, even if it keeps a shared
 * one from replacing its directory. */
void resolve(void)
{
    each_machine(m)
    {
        each_path(p)
        {
            user_chattr(m, p, false);
        }
        package_install(m);
        if (m->files.at[AT_IGNORED].entry.kind != ENTRY_NONE) {
            tree_put(m, AT_IGNORED, ENTRY_MISSING);
            machine_wake(m);
        }
    }
    mend_everywhere();
    settle();
    each_machine(m)
    {
        if (state_of(m) != SHARE_IDLE || has_reason(m)) {
            const enum share_request request =
                pick(2) == 0 ? REQUEST_RESET : REQUEST_PUBLISH;
            user_request(m, request);
            settle();
            /* A backup can have half an edit, which --reset does not install.
             * The warning then names the other command. */
            if (request == REQUEST_RESET && sim.cluster.mark[0] != '\0') {
                user_request(m, REQUEST_PUBLISH);
                settle();
            }
            /* Without claims, another publication can cause a new conflict. */
            require(state_of(m) == SHARE_IDLE || m->right != CLAIM_ALLOWED,
                    "a command leaves machine %zu different", m->index);
        }
    }
    each_machine(m)
    {
        if (state_of(m) != SHARE_IDLE || has_reason(m)) {
            user_request(m, REQUEST_RESET);
        }
    }
    settle_in_agreement();
}
