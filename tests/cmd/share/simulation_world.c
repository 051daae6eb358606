/* The simulation's share_world, with its faults, and the machines' schedule. */

#include <inttypes.h>
#include <stdio.h>

#include "cmd/share/rules/identity.h"
#include "cmd/share/rules/ledger_codec.h"
#include "cmd/share/rules/own_writes.h"
#include "lib/base/fiber.h"
#include "tests/cmd/share/simulation.h"

#define EVENT_NS (200 * MS_NS) /* from an event to the round */
#define PAUSE_NS (2 * SECOND_NS)

static struct machine *machine_of(struct share_world *w)
{
    return container_of(w, struct machine, world);
}

static struct verdict *record_of(unsigned lane)
{
    must(lane < 2);
    return lane == 0 ? &sim.cluster.verdict : &sim.cluster.second_lane;
}

/* --- steps --- */

static void sleep_for(struct machine *m, int64_t duration_ns)
{
    if (!m->is_dead) {
        m->wake_ns = sim.now_ns + duration_ns;
        fiber_wait();
    }
}

/* Lets everything else happen, and returns whether the next step succeeds. */
static bool step(struct machine *m)
{
    const size_t dice = sim.has_faults && !m->is_dead ? pick(400) : SIZE_MAX;
    sleep_for(m, pick_ms(dice < 4 ? 8000 : 3));
    if (m->is_dead || !sim.has_faults || m->is_spared) {
        return !m->is_dead;
    }
    if (dice == 4 || dice == 5) {
        trace(m, "crashes");
        m->is_dead = true;
    } else if (dice == 6 || dice == 7) {
        user_edit(pick(2) == 0 ? m : &sim.machines[pick(MACHINES)]);
    } else if (dice == 8 || dice == 9) {
        trace(m, "has an error");
        m->has_event = true; /* it retries what returns no result */
        return false;
    }
    return !m->is_dead;
}

/* A request takes one before its effect, and one for the response. */
static bool remote_step(struct machine *m)
{
    sleep_for(m, pick_ms(sim.is_distant ? 200 : 20));
    return step(m) && !m->is_cut;
}

/* --- reading and saving --- */

static void scan(struct machine *m)
{
    struct share_world *w = &m->world;
    each_path(at)
    {
        const struct node *n = &m->files.at[at];
        if (at != AT_IGNORED) {
            struct share_path *p = ledger_get(&w->ledger, path_key(at));
            p->own.scanned = n->entry;
            p->own.writers = sim.keeps_own_writes ? m->writers[at] : 0;
            m->writers[at] = 0;
            p->needs_sync |= p->changed_ns != n->stamp;
            p->changed_ns = n->stamp;
            p->is_open = n->is_open;
            p->is_immutable = n->is_immutable;
            p->hold = at == AT_B && m->has_held_file ? HOLD_LONG : HOLD_NONE;
        }
    }
    w->facts.keeps_own_writes = sim.keeps_own_writes;
    ledger_root(&w->ledger, 0)->identity.found = IDENTITY_HASHES + m->directory;
    ledger_root(&w->ledger, 1)->identity.found = IDENTITY_HASHES;
    identities_compare(&w->ledger);
    own_writes_hide(&w->ledger, &w->facts);
    identities_adopt_harmless(&w->ledger);
    w->facts.now_ns = sim.now_ns;
    w->facts.serial = m->serial;
    m->is_edited = false;
}

static bool read_local(struct share_world *w)
{
    if (!step(machine_of(w))) {
        return false;
    }
    scan(machine_of(w));
    return true;
}

/* It takes no step, because a crash just before it is like one before the scan.
 */
static bool sync_local(struct share_world *w)
{
    ledger_each(p, &w->ledger)
    {
        machine_of(w)->files.at[path_of(p->key)].is_unsynced &= !p->needs_sync;
        p->needs_sync = false;
    }
    return true;
}

static bool read_shared(struct share_world *w)
{
    struct machine *m = machine_of(w);
    const struct cluster *c = &sim.cluster;
    if (!remote_step(m)) {
        return false;
    }
    w->facts.cluster = c->id;
    w->facts.verdict = c->verdict;
    w->facts.others_count = 0;
    for (size_t i = 0; i < MACHINES; i++) {
        if (i != m->index && c->records[i].machine[0] != '\0') {
            m->others[w->facts.others_count++] = c->records[i];
        }
    }
    for (size_t i = 0; i < sim.bystanders; i++) {
        m->others[w->facts.others_count++] = (struct machine_record){0};
    }
    const unsigned lane = verdict_lane(w->facts.machine, w->facts.others_count);
    w->facts.turn = *record_of(lane);
    w->facts.turn.lane = lane;
    if (!remote_step(m)) {
        return false;
    }
    each_path(at)
    {
        struct share_path *p = ledger_get(&w->ledger, path_key(at));
        p->shared = c->files.at[at].entry;
        p->revision = p->shared.kind == ENTRY_FILE ? c->files.at[at].stamp : 0;
        p->may_be_mirrored = c->is_standby || c->is_undone;
        p->earlier = c->files.at[at].earlier;
    }
    memcpy(w->facts.mark, c->mark, sizeof c->mark);
    m->has_read_half =
        c->mark[0] != '\0' && strcmp(c->mark, w->facts.machine) != 0;
    return true;
}

static bool read_service(struct share_world *w)
{
    struct machine *m = machine_of(w);
    if (!step(m)) {
        return false;
    }
    w->facts.service = m->service;
    w->facts.restarts = sim.restarts;
    w->facts.run = m->service == SERVICE_RUNNING ? m->run : 0;
    return true;
}

static bool save(struct share_world *w)
{
    struct machine *m = machine_of(w);
    scoped_buf now = {0};
    ledger_encode(&w->ledger, &now);
    if (m->is_dead || bytes_equal(buf_bytes(&now), buf_bytes(&m->saved))) {
        return !m->is_dead;
    }
    if (!step(m)) {
        return false;
    }
    sim.actions++;
    buf_clear(&m->saved);
    buf_append(&m->saved, buf_bytes(&now));
    if (!step(m)) {
        return false;
    }
    m->serial = w->ledger.serial > m->serial ? w->ledger.serial : m->serial;
    return true;
}

/* --- installing --- */

static struct change change_of(const struct step *s)
{
    return (struct change){path_of(s->key), s->from, s->to};
}

static void keep_copies(const struct steps *steps)
{
    for (size_t i = 0; i < steps->count; i++) {
        const struct text *t = text_of(&steps->all[i].from);
        for (size_t k = 0; k < t->count; k++) {
            sim.lines[t->lines[k]].has_copy |= steps->all[i].keeps_copy;
        }
    }
}

static bool install(struct share_world *w, struct steps *steps)
{
    struct machine *m = machine_of(w);
    if (!step(m)) {
        return false;
    }
    trace(m, "installs");
    require(!m->has_read_half || w->memory.forced == REQUEST_PUBLISH,
            "machine %zu installs from an incomplete edit", m->index);
    must(m->journal_count == 0 && steps->count <= count_of(m->journal));
    sim.actions++;
    keep_copies(steps);
    for (size_t i = 0; i < steps->count; i++) {
        m->journal[m->journal_count++] = (struct change){0};
    }
    for (size_t i = 0; i < steps->count; i++) {
        if (!step(m)) {
            return false;
        }
        const struct change c = change_of(&steps->all[i]);
        require(c.path != AT_IGNORED, "an own file is replaced");
        steps->all[i].result = tree_change(m, c);
        if (steps->all[i].result == STEP_DONE) {
            m->journal[i] = c;
        }
    }
    return true;
}

static void require_whole_edit(const struct machine *m)
{
    size_t count = 0;
    each_path(p)
    {
        count += text_has(text_of(&m->files.at[p].entry), sim.whole_line);
    }
    require(count == 0 || count == sim.whole_count,
            "machine %zu keeps half an edit", m->index);
}

static bool commit(struct share_world *w)
{
    struct machine *m = machine_of(w);
    if (!step(m)) {
        return false;
    }
    trace(m, "commits");
    require_whole_edit(m);
    m->journal_count = 0;
    return true;
}

/* A step that was not carried out is empty. */
static void reverse(struct machine *m, const struct change *c)
{
    if (!entry_equal(&c->from, &c->to)) {
        (void)tree_change(m, (struct change){c->path, c->to, c->from});
    }
}

static bool take_back(struct share_world *w)
{
    struct machine *m = machine_of(w);
    for (size_t i = m->journal_count; i-- > 0;) {
        if (!step(m)) {
            return false;
        }
        trace(m, "takes back");
        reverse(m, &m->journal[i]);
    }
    m->journal_count = m->is_dead ? m->journal_count : 0;
    return !m->is_dead;
}

/* --- the service --- */

/* Returns the symptom that shows first, or SYMPTOMS. Nothing can keep a daemon
 * from an edit that is made just before its reload. */
static enum symptom symptom_of(struct machine *m, bool is_reload)
{
    enum symptom first = SYMPTOMS;
    each_path(p)
    {
        const struct text *t = text_of(&m->files.at[p].entry);
        for (size_t i = 0; i < t->count; i++) {
            struct line *l = &sim.lines[t->lines[i]];
            if (line_fails(t->lines[i], m)) {
                first = l->symptom < first ? l->symptom : first;
                l->victims |= is_reload && !m->is_edited ? machine_bit(m) : 0;
            }
        }
    }
    return first;
}

void service_start(struct machine *m)
{
    m->run++;
    m->is_by_hand = true;
    m->running = m->files;
    m->service =
        symptom_of(m, false) == SYMPTOMS ? SERVICE_RUNNING : SERVICE_DOWN;
    trace(m, "starts its service: %s",
          m->service == SERVICE_RUNNING ? "running" : "down");
}

static bool check(struct share_world *w, [[maybe_unused]] bool is_trial)
{
    struct machine *m = machine_of(w);
    sleep_for(m, pick_ms(50));
    sim.actions++;
    const bool passes = !m->is_dead && symptom_of(m, false) != FAILS_CHECK;
    trace(m, "checks: %s", passes ? "passed" : "failed");
    return passes;
}

static bool has_same_files(const struct machine *m)
{
    bool has = true;
    each_path(p)
    {
        const struct entry read = without_own_lines(&m->running.at[p].entry);
        const struct entry now = without_own_lines(&m->files.at[p].entry);
        has &= entry_equal(&read, &now) || (p == AT_B && m->has_held_file);
    }
    return has;
}

static void interrupt(struct machine *m)
{
    const int64_t duration_ns = pick_ms(2000);
    size_t count = 0;
    m->interrupted_ns = sim.now_ns + duration_ns;
    each_machine(any)
    {
        count += any->interrupted_ns > sim.now_ns;
    }
    sim.most_interrupted =
        count > sim.most_interrupted ? count : sim.most_interrupted;
    sleep_for(m, duration_ns);
}

static enum outcome load(struct share_world *w, struct load_request request)
{
    struct machine *m = machine_of(w);
    request.restarts |= sim.restarts;
    if (sim.restarts && m->service == SERVICE_RUNNING && !m->is_dead) {
        interrupt(m);
    }
    (void)step(m); /* an error would be an outcome */
    if (m->is_dead || m->service >= SERVICE_OFF) {
        m->was_off |= !m->is_dead;
        return OUTCOME_NONE;
    }
    const enum symptom symptom = symptom_of(m, true);
    const bool restarts = request.restarts || m->service == SERVICE_DOWN;
    trace(m, "loads: %s", symptom == SYMPTOMS ? "running" : "failed");
    sim.actions++;
    sim.loads++;
    if (symptom < FAILS_LATER && !restarts) {
        return OUTCOME_RELOAD_FAILED;
    }
    m->run += restarts;
    m->is_by_hand = false;
    m->running = m->files;
    m->service = symptom == SYMPTOMS ? SERVICE_RUNNING : SERVICE_DOWN;
    for (const int64_t end_ns = sim.now_ns + request.grace_ns;
         symptom == SYMPTOMS && sim.now_ns < end_ns && !m->is_dead;) {
        sleep_for(m, 250 * MS_NS);
        if (request.may_abandon && !has_same_files(m)) {
            scan(m);
            return OUTCOME_TRYING;
        }
    }
    (void)step(m);
    const bool is_unnoticed = symptom == FAILS_LATER && request.grace_ns == 0;
    return symptom == SYMPTOMS || is_unnoticed ? OUTCOME_GOOD : OUTCOME_STOPPED;
}

/* --- the cluster --- */

static void write_verdict(struct machine *m, struct verdict v)
{
    scoped_buf text = {0};
    require(!sim.cluster.is_standby, "a standby gets a verdict");
    struct verdict *record = record_of(v.lane);
    v.beats = record->beats + 1;
    verdict_format(&v, &text);
    trace(m, "sets verdict %" PRIu64 ": %s", v.serial, buf_text(&text));
    record->serial = v.serial;
    verdict_parse(buf_text(&text), record);
    sim.actions++;
    cluster_notify(m);
}

static enum claim_result claim(struct share_world *w, const struct verdict *v)
{
    struct machine *m = machine_of(w);
    if (m->right != CLAIM_ALLOWED) {
        w->facts.right = m->right;
        return CLAIM_REFUSED;
    }
    if (!remote_step(m) || record_of(v->lane)->serial + 1 != v->serial) {
        return CLAIM_LOST;
    }
    write_verdict(m, *v);
    m->claimed = *v;
    m->beat_ns = sim.now_ns + BEAT_NS;
    return remote_step(m) ? CLAIM_WON : CLAIM_LOST;
}

static void beat(struct machine *m)
{
    struct verdict *record = record_of(m->claimed.lane);
    m->beat_ns += BEAT_NS;
    if (!m->is_cut && record->serial == m->claimed.serial) {
        record->beats++;
        cluster_notify(m);
    }
}

static void require_survivable(const struct machine *m, const struct entry *e,
                               const char *deed)
{
    const struct text *t = text_of(e);
    for (size_t i = 0; i < t->count; i++) {
        require(!line_fails(t->lines[i], m),
                "machine %zu %s line %u, which fails there", m->index, deed,
                t->lines[i]);
    }
}

static void release(struct share_world *w, const struct verdict *v)
{
    struct machine *m = machine_of(w);
    const struct verdict *old = record_of(v->lane);
    if (!remote_step(m) || old->serial != v->serial) {
        return;
    }
    const bool approves =
        v->outcome == OUTCOME_GOOD &&
        strcmp(v->machine, w->facts.machine) == 0 &&
        verdict_covers(v, ledger_version(&w->ledger)) &&
        version_hash(v->version) != version_hash(old->version);
    ledger_each(p, &w->ledger)
    {
        if (approves && !m->was_off) {
            require_survivable(m, &p->shared, "approves");
        }
    }
    m->beat_ns = NEVER;
    write_verdict(m, *v);
}

static bool are_versions_equal(const struct versions *a,
                               const struct versions *b)
{
    return a->count == b->count &&
           memcmp(a->all, b->all, a->count * sizeof *a->all) == 0;
}

static void store_record(struct share_world *w,
                         const struct machine_record *record)
{
    static const struct machine_record none;
    struct machine *m = machine_of(w);
    struct machine_record *old = &sim.cluster.records[m->index];
    record = record != NULL ? record : &none;
    const bool is_same = old->machine[0] == record->machine[0] &&
                         are_versions_equal(&old->failed, &record->failed) &&
                         are_versions_equal(&old->packaged, &record->packaged);
    if (!is_same && m->right == CLAIM_ALLOWED && remote_step(m)) {
        trace(m, "records %zu failed and %zu packaged files",
              record->failed.count, record->packaged.count);
        require(!sim.cluster.is_standby, "a standby gets a record");
        *old = *record;
        sim.actions++;
        cluster_notify(m);
    }
}

static void require_publishable(const struct machine *m, const struct step *s)
{
    const struct text *t = text_of(&s->to);
    require(path_of(s->key) != AT_IGNORED, "an own file is published");
    require(s->to.size <= FILE_SIZE_MAX,
            "machine %zu uploads a file that is too large", m->index);
    for (size_t i = 0; i < t->count; i++) {
        require(sim.lines[t->lines[i]].kind != LINE_PARTIAL,
                "machine %zu publishes an open file", m->index);
        require(sim.lines[t->lines[i]].kind != LINE_STRAY || sim.has_requests,
                "machine %zu publishes another directory's file", m->index);
        require(sim.lines[t->lines[i]].kind != LINE_OWN || sim.has_requests,
                "machine %zu publishes its daemon's line", m->index);
    }
    if (!m->was_off) {
        require_survivable(m, &s->to, "publishes");
    }
}

/* Leaves the cluster as it was unless all steps can be carried out. */
static bool commit_part(struct machine *m, const struct part *part)
{
    const struct cluster before = sim.cluster;
    bool is_current = strcmp(sim.cluster.mark, part->old_mark) == 0;
    for (size_t i = 0; i < part->steps.count && is_current; i++) {
        struct step *s = &part->steps.all[i];
        require_publishable(m, s);
        s->result = tree_change(NULL, change_of(s));
        is_current = s->result != STEP_SKIPPED;
        if (s->result == STEP_DONE && s->to.kind == ENTRY_FILE &&
            s->earlier != NULL) {
            sim.cluster.files.at[path_of(s->key)].earlier = *s->earlier;
        }
    }
    (void)snprintf(sim.cluster.mark, sizeof sim.cluster.mark, "%s",
                   part->new_mark);
    if (!is_current) {
        trace(m, "has its transaction refused");
        sim.cluster = before;
    }
    return is_current;
}

static enum part_result publish(struct share_world *w, const struct part *part)
{
    struct machine *m = machine_of(w);
    sim.actions++;
    if (!remote_step(m) || m->right == CLAIM_DENIED) {
        return PART_FAILED;
    }
    if (sim.steps_max != 0 && part->steps.count > sim.steps_max) {
        return PART_TOO_LARGE;
    }
    trace(m, "publishes, and leaves the mark '%s'", part->new_mark);
    require(!sim.cluster.is_standby, "a standby gets a file");
    keep_copies(&part->steps);
    const bool is_committed = commit_part(m, part);
    cluster_notify(m);
    if (sim.parts_until_cut != 0 && --sim.parts_until_cut == 0) {
        trace(m, "loses power");
        m->is_dead = m->is_cut = true;
    }
    if (!remote_step(m)) {
        return PART_FAILED;
    }
    return is_committed ? PART_PUBLISHED : PART_OUTDATED;
}

/* --- the process --- */

static void start_process(struct machine *m)
{
    struct share_world *w = &m->world;
    ledger_fini(&w->ledger);
    *w = (struct share_world){
        .read_local = read_local,
        .read_shared = read_shared,
        .read_service = read_service,
        .sync_local = sync_local,
        .save = save,
        .install = install,
        .commit = commit,
        .take_back = take_back,
        .check = check,
        .load = load,
        .claim = claim,
        .release = release,
        .store_record = store_record,
        .publish = publish,
        .ledger = {.roots = {{"/etc/app", "/cluster/etc/app"},
                             {"/etc/app.conf", "/cluster/etc/app.conf"}},
                   .roots_count = 2,
                   .size_max = FILE_SIZE_MAX},
        .facts = {.jitter_ns = pick_ms(500),
                  .machine = {'m', (char)('0' + m->index)},
                  .others = m->others,
                  .merge = files_merge}};
    buf_append(&w->ledger.ignore, (struct bytes){(const uint8_t *)"own", 4});
    require(m->saved.size == 0 ||
                ledger_decode(buf_bytes(&m->saved), &sim.arena, &w->ledger),
            "the saved ledger cannot be read");
    each_path(p)
    {
        m->writers[p] = WRITER_UNSEEN;
    }
    m->is_dead = false;
}

static bool take_package_notes(struct machine *m)
{
    struct ledger *l = &m->world.ledger;
    if (!m->has_packaged) {
        return true;
    }
    for (size_t i = 0; i < m->packaged_count; i++) {
        const struct change *c = &m->packaged[i];
        rules_note_package(l, path_key(c->path), &c->from, &c->to,
                           m->packaged_how[i]);
    }
    rules_note_packaging(l, m->has_purged);
    if (!save(&m->world)) {
        return false;
    }
    m->packaged_count = 0;
    m->has_packaged = m->has_purged = false;
    return true;
}

static void trace_decision(const struct machine *m)
{
    static const char *const states[] = {
        "idle", "uninstalled", "lost", "writing", "waiting", "blocked", "due"};
    const struct decision *d = &m->world.decision;
    const struct ledger *l = &m->world.ledger;
    trace(m,
          "is %s: lost %d, judged %d, edited %zu, incoming %zu, merged %zu, "
          "conflicts %zu, known bad %d, failures %d %d %zu",
          states[d->state], d->lost, d->judged, d->counts[PATH_EDITED],
          d->counts[PATH_INCOMING], d->counts[PATH_MERGED],
          d->counts[PATH_CONFLICT], d->is_known_bad, l->own_failure.outcome,
          l->shared_failure.outcome, d->record.failed.count);
}

static void run_round(struct machine *m)
{
    if (m->is_dead) {
        start_process(m);
    }
    m->is_in_round = true;
    m->has_event = false;
    const enum round_result result =
        take_package_notes(m) ? round_run(&m->world) : ROUND_FAILED;
    const int64_t retry_ns = m->world.decision.retry_ns;
    m->is_in_round = false;
    m->beat_ns = NEVER;
    if (m->is_dead || result == ROUND_FAILED) {
        m->wake_ns = sim.now_ns + PAUSE_NS;
        sim.actions++;
    } else if (result == ROUND_WORKED) {
        m->wake_ns = sim.now_ns;
        sim.actions++;
    } else {
        trace_decision(m);
        m->wake_ns = retry_ns != 0 ? retry_ns : NEVER;
    }
    if (m->has_event) {
        machine_wake(m);
    }
}

static void run_machine(void *arg)
{
    for (;;) {
        run_round(arg);
        fiber_wait();
    }
}

void machine_init(struct machine *m, size_t index)
{
    *m = (struct machine){.index = index,
                          .fiber = fiber_new(run_machine, m),
                          .wake_ns = sim.now_ns + pick_ms(1000),
                          .beat_ns = NEVER,
                          .is_dead = true};
}

void machine_fini(struct machine *m)
{
    machine_kill(m);
    fiber_free(m->fiber);
    ledger_fini(&m->world.ledger);
    buf_fini(&m->saved);
}

void machine_wake(struct machine *m)
{
    m->has_event = true;
    if (!m->is_in_round && m->wake_ns > sim.now_ns + EVENT_NS) {
        m->wake_ns = sim.now_ns + EVENT_NS;
    }
}

void cluster_notify(const struct machine *writer)
{
    each_machine(m)
    {
        if (m != writer && !m->is_cut) {
            machine_wake(m);
        }
    }
}

void machine_kill(struct machine *m)
{
    trace(m, "is killed");
    m->is_dead = true;
    if (m->is_in_round) {
        fiber_go(m->fiber);
    }
    must(!m->is_in_round);
    machine_wake(m);
}

void machine_power_off(struct machine *m)
{
    user_close(m);
    machine_kill(m);
    while (m->journal_count > 0) {
        reverse(m, &m->journal[--m->journal_count]);
    }
}

void machine_cut_power(struct machine *m)
{
    machine_power_off(m);
    each_path(p)
    {
        const struct node *n = &m->files.at[p];
        if (n->is_unsynced && n->entry.kind == ENTRY_FILE && p != AT_IGNORED) {
            disk_lose_file(m, p);
        }
    }
}

static int64_t due_ns(const struct machine *m)
{
    return m->beat_ns < m->wake_ns ? m->beat_ns : m->wake_ns;
}

void simulate(int64_t duration_ns)
{
    const int64_t end_ns = sim.now_ns + duration_ns;
    while (sim.failure[0] == '\0') {
        struct machine *next = sim.machines;
        each_machine(m)
        {
            next = due_ns(m) < due_ns(next) ? m : next;
        }
        if (due_ns(next) > end_ns) {
            break;
        }
        sim.now_ns = due_ns(next) > sim.now_ns ? due_ns(next) : sim.now_ns;
        if (next->beat_ns < next->wake_ns) {
            beat(next);
        } else {
            fiber_go(next->fiber);
        }
    }
    sim.now_ns = end_ns > sim.now_ns ? end_ns : sim.now_ns;
}
