#include "cmd/share/round.h"

#include <stdlib.h>

#include "cmd/share/own_writes.h"
#include "lib/base/array.h"

#define BACKOFF_MIN_NS (2 * SECOND_NS)
#define BACKOFF_MAX_NS (60 * SECOND_NS)

struct round {
    struct share_world *world;
    struct ledger *ledger;
    const struct decision *plan;
    struct steps installed, published;
    /* OUTCOME_GOOD if the service has survived `tried` of every path. */
    enum outcome outcome;
    bool is_complete;    /* every incoming change was installed */
    bool was_unsure;     /* which files the service had before */
    struct verdict last; /* what to leave when the claim ends */
};

/* Any version that the rules see may become a base, or be published. */
static bool scan_local(struct share_world *w)
{
    return w->read_local(w) && w->sync_local(w);
}

/* --- steps --- */

static void add_step(struct steps *to, struct share_path *p,
                     const struct entry *from, const struct entry *now)
{
    array_grow(to->all, to->count, to->capacity);
    to->all[to->count++] =
        (struct step){.key = p->key,
                      .from = *from,
                      .to = *now,
                      .keeps_copy = p->keeps_copy && entry_has_contents(from),
                      .earlier = &p->seen};
}

/* Returns the directory `from` without the rights that `now` takes away. */
static struct entry narrowed(const struct entry *from, const struct entry *now)
{
    struct entry between = *from;
    const uint32_t of_group =
        from->gid == now->gid ? now->mode & 070 : (now->mode & 07) << 3;
    between.mode &= 07700 | of_group | (now->mode & 07);
    return between;
}

static bool are_directories(const struct entry *a, const struct entry *b)
{
    return a->kind == ENTRY_DIRECTORY && b->kind == ENTRY_DIRECTORY;
}

void steps_add(struct steps *to, struct share_path *p, const struct entry *from,
               const struct entry *now)
{
    struct entry between = *from;
    if (are_directories(from, now)) {
        between = narrowed(from, now);
    } else if (from->kind == ENTRY_DIRECTORY || now->kind == ENTRY_DIRECTORY) {
        between = *ENTRY_MISSING;
    }
    const bool takes_two =
        !entry_equal(from, &between) && !entry_equal(&between, now);
    if (takes_two) {
        add_step(to, p, from, &between);
    }
    add_step(to, p, takes_two ? &between : from, now);
}

/* A directory gets wider rights only once its files have their narrower ones.
 */
enum phase { PHASE_REMOVE, PHASE_CHANGE, PHASE_OPEN };

static enum phase phase_of(const struct step *s)
{
    const struct entry closed = narrowed(&s->from, &s->to);
    if (are_directories(&s->from, &s->to) && !entry_equal(&closed, &s->to)) {
        return PHASE_OPEN;
    }
    return s->to.kind == ENTRY_NONE ? PHASE_REMOVE : PHASE_CHANGE;
}

/* Removals go from the leaves up. */
static int compare_steps(const void *one, const void *other)
{
    const struct step *a = one, *b = other;
    const enum phase phase = phase_of(a);
    if (phase != phase_of(b)) {
        return phase < phase_of(b) ? -1 : 1;
    }
    return phase == PHASE_REMOVE ? strcmp(b->key, a->key)
                                 : strcmp(a->key, b->key);
}

void steps_sort(struct steps *steps)
{
    if (steps->count > 0) {
        qsort(steps->all, steps->count, sizeof *steps->all, compare_steps);
    }
}

static const struct entry *wanted_version(const struct share_path *p)
{
    return p->state == PATH_MERGED ? &p->merged : &p->shared;
}

/* --- the trial --- */

/* If every step is skipped, a reload would only lead to the same plan. */
static bool install(struct round *r)
{
    size_t skipped = 0;
    ledger_each(p, r->ledger)
    {
        if (p->state == PATH_INCOMING || p->state == PATH_MERGED) {
            steps_add(&r->installed, p, path_on_disk(p),
                      own_writes_added(p, wanted_version(p)));
        }
    }
    steps_sort(&r->installed);
    if (!r->world->install(r->world, &r->installed)) {
        return false;
    }
    for (size_t i = 0; i < r->installed.count; i++) {
        const struct step *s = &r->installed.all[i];
        skipped += s->result == STEP_SKIPPED;
        if (s->result == STEP_DONE) {
            struct share_path *p = ledger_get(r->ledger, s->key);
            p->tried = own_writes_note_installed(p, &s->to);
        }
    }
    r->is_complete = skipped == 0;
    return skipped < r->installed.count;
}

/* A directory that cannot be removed stays on this machine, like a package's.
 * If a file should have its place, that becomes a conflict. */
static void adopt_installed(struct round *r)
{
    for (size_t i = 0; i < r->installed.count; i++) {
        const struct step *s = &r->installed.all[i];
        struct share_path *p = ledger_get(r->ledger, s->key);
        if (s->result == STEP_DONE) {
            const bool is_whole = s->to.kind == wanted_version(p)->kind;
            /* A merge will replace the shared file in its turn. */
            const bool keeps_copy = p->keeps_copy && p->state == PATH_MERGED;
            ledger_agree(r->ledger, p, is_whole ? &p->shared : &s->to);
            p->keeps_copy = keeps_copy;
        } else if (s->result == STEP_OCCUPIED) {
            ledger_agree(r->ledger, p, ENTRY_MISSING);
            p->package =
                p->shared.kind == ENTRY_NONE ? PACKAGE_PRISTINE : PACKAGE_NONE;
            p->packaged = s->from;
        }
    }
}

/* A reload may need a key that has changed, as with BIND's rndc. */
static enum outcome load(struct round *r)
{
    struct share_world *w = r->world;
    struct load_request request = {.grace_ns = r->plan->grace_ns,
                                   .restarts = r->plan->restarts,
                                   .may_abandon = !r->plan->installs};
    if (!w->check(w)) {
        return OUTCOME_CHECK_FAILED;
    }
    w->memory.has_tried_environment = r->plan->changes_environment;
    const enum outcome outcome = w->load(w, request);
    request.restarts = true;
    return outcome_is_bad(outcome) && w->memory.forced == ORDER_RESET
               ? w->load(w, request)
               : outcome;
}

/* Nobody knows which version of a changing file the service has read. */
static bool has_changed_meanwhile(const struct round *r)
{
    bool has = false;
    ledger_each(p, r->ledger)
    {
        const bool counts = p->state != PATH_OWN && p->state != PATH_BUSY &&
                            p->hold < HOLD_LONG;
        has |= counts && (!entry_equal(&p->local, &p->tried) ||
                          (p->is_open && path_has_edit(p)));
    }
    return has;
}

static void give_verdict(struct round *r, struct share_version version)
{
    struct verdict *v = &r->last;
    if (r->plan->takes_turn) {
        return;
    }
    v->is_confirmed = r->outcome == OUTCOME_GOOD && r->published.count == 0 &&
                      r->plan->judged == FILES_GOOD;
    v->outcome = r->outcome;
    v->cluster = r->world->facts.cluster;
    v->version = version;
    memcpy(v->machine, r->world->facts.machine, sizeof v->machine);
}

static void note_loaded(struct round *r)
{
    ledger_each(p, r->ledger)
    {
        p->loaded = p->state == PATH_BUSY ? p->loaded : p->tried;
        p->failed = 0;
    }
    r->ledger->needs_reload = false;
    r->ledger->own_failure = (struct failure){0};
    r->world->memory.editing_ns = 0;
    r->world->memory.has_tried_environment = false;
}

/* After a take-back, gives the service its earlier files again, and returns how
 * they fare. Edits get their own trial within the same claim, because another
 * machine may have the same ones. */
static enum outcome load_earlier_files(struct round *r)
{
    struct share_world *w = r->world;
    struct load_request request = {.restarts = r->plan->changes_environment};
    ledger_each(p, r->ledger)
    {
        p->tried = p->local;
    }
    if (w->facts.keeps_own_writes) { /* the daemon may write when it starts */
        (void)scan_local(w);
    }
    if (!w->check(w)) {
        return OUTCOME_CHECK_FAILED;
    }
    if (r->plan->has_edits) {
        request.grace_ns = r->plan->grace_ns;
        return w->load(w, request);
    }
    if (r->outcome != OUTCOME_CHECK_FAILED || r->was_unsure) {
        (void)w->load(w, request);
    }
    return OUTCOME_NONE;
}

/* Whether the failure can only be due to the shared files. */
static bool blames_shared_files(const struct round *r, enum outcome earlier)
{
    const struct decision *plan = r->plan;
    const bool has_tried_all = plan->installs
                                   ? r->is_complete && !outcome_is_bad(earlier)
                                   : plan->counts[PATH_INCOMING] == 0;
    return has_tried_all && !plan->has_edits && plan->counts[PATH_BUSY] == 0;
}

static bool conclude_failure(struct round *r)
{
    struct share_world *w = r->world;
    struct ledger *l = r->ledger;
    const struct decision *plan = r->plan;
    w->memory.editing_ns = 0;
    if (!w->take_back(w)) {
        return false;
    }
    const enum outcome own =
        plan->installs ? load_earlier_files(r) : r->outcome;
    const bool has_bad_edits = plan->has_edits && outcome_is_bad(own);
    ledger_each(p, l)
    {
        if (has_bad_edits) {
            rules_note_failure(l, p);
        }
    }
    if (!scan_local(w) || !w->read_service(w)) {
        return false;
    }
    if (has_changed_meanwhile(r)) {
        ledger_each(p, l)
        { /* the service may have read later edits too */
            if (has_bad_edits && p->failed == 0) {
                rules_note_failure(l, p);
            }
        }
        return true;
    }
    struct failure failure = {.outcome = r->outcome,
                              .stamp = ledger_stamp(l),
                              .version = version_hash(plan->version),
                              .run = w->facts.run};
    if (plan->installs || !plan->has_edits) {
        l->shared_failure = failure;
    }
    if (has_bad_edits) {
        failure.outcome = own;
        l->own_failure = failure;
    } else {
        note_loaded(r); /* or there is nothing to go back to */
    }
    if (blames_shared_files(r, own) && plan->judged != FILES_GOOD) {
        give_verdict(r, plan->version);
    }
    return true;
}

/* The journal goes before the bases move. In the other order, a crash would
 * take the files back, and they would then look like an edit. */
static bool conclude_success(struct round *r)
{
    struct share_world *w = r->world;
    struct ledger *l = r->ledger;
    if ((r->plan->installs && !w->commit(w)) || !scan_local(w)) {
        w->memory.has_scanned = false; /* so recover_bases() follows */
        return false;
    }
    adopt_installed(r);
    ledger_note_newest(l); /* or an old /etc could undo the new bases */
    l->needs_restart &= !r->plan->installs;
    if (has_changed_meanwhile(r) && !r->plan->is_restless) {
        r->outcome = OUTCOME_TRYING;
    }
    if (r->outcome != OUTCOME_TRYING) {
        note_loaded(r);
    } else if (w->memory.editing_ns == 0 && r->plan->has_edits) {
        w->memory.editing_ns = w->facts.now_ns;
    }
    return true;
}

static bool try_files(struct round *r)
{
    struct share_world *w = r->world;
    r->was_unsure = r->ledger->needs_reload;
    r->ledger->needs_reload = true;
    if (!w->save(w) || (r->plan->installs && !install(r))) {
        r->ledger->needs_reload = r->was_unsure;
        return false;
    }
    r->outcome = load(r);
    return outcome_is_bad(r->outcome) ? conclude_failure(r)
                                      : conclude_success(r);
}

/* --- publishing --- */

static bool publish(struct round *r)
{
    struct share_world *w = r->world;
    ledger_each(p, r->ledger)
    {
        const bool is_edit = p->state == PATH_EDITED || p->state == PATH_MERGED;
        if (is_edit && p->hold < HOLD_LONG &&
            entry_equal(&p->base, &p->shared) &&
            !entry_equal(&p->tried, &p->shared)) {
            steps_add(&r->published, p, &p->shared, &p->tried);
        }
    }
    steps_sort(&r->published);
    const bool is_sent =
        r->published.count == 0 || w->publish(w, &r->published);
    for (size_t i = 0; i < r->published.count; i++) {
        const struct step *s = &r->published.all[i];
        if (s->result != STEP_SKIPPED) {
            ledger_agree(r->ledger, ledger_get(r->ledger, s->key), &s->to);
        }
    }
    w->backoff_ns = is_sent ? 0 : 2 * w->backoff_ns + BACKOFF_MIN_NS;
    if (w->backoff_ns > BACKOFF_MAX_NS) {
        w->backoff_ns = BACKOFF_MAX_NS;
    }
    w->memory.publish_ns = w->facts.now_ns + w->backoff_ns;
    return w->read_shared(w);
}

static bool has_tried_the_shared_files(const struct round *r)
{
    bool has = true;
    ledger_each(p, r->ledger)
    {
        const bool is_exempt =
            p->state == PATH_OWN ||
            ((p->package != PACKAGE_NONE || p->hold >= HOLD_LONG) &&
             entry_equal(&p->shared, &p->base));
        has &= is_exempt || entry_equal(&p->shared, &p->tried);
    }
    return has;
}

/* --- the round --- */

static bool carry_out(struct round *r)
{
    ledger_each(p, r->ledger)
    {
        p->tried = p->local;
    }
    r->outcome = r->world->facts.service == SERVICE_RUNNING ? OUTCOME_GOOD
                                                            : OUTCOME_NONE;
    if (r->plan->loads && !try_files(r)) {
        return false;
    }
    if (r->outcome != OUTCOME_GOOD && r->outcome != OUTCOME_NONE) {
        return true;
    }
    if (r->plan->publishes && !(r->world->save(r->world) && publish(r))) {
        return false;
    }
    if (r->outcome == OUTCOME_GOOD && has_tried_the_shared_files(r)) {
        give_verdict(r, ledger_version(r->ledger));
    }
    return true;
}

/* Others must know of a failed edit before they can claim. */
static void tell_failures(struct round *r)
{
    struct machine_record record = r->plan->record;
    record.failed.count = 0;
    ledger_each(p, r->ledger)
    {
        if (p->failed != 0 && record.failed.count < VERSIONS_MAX) {
            versions_add(&record.failed, p->failed);
        }
    }
    r->world->tell(r->world, &record);
}

static enum round_result work(struct share_world *w)
{
    struct round r = {.world = w,
                      .ledger = &w->ledger,
                      .plan = &w->decision,
                      .last = w->decision.takes_turn ? w->facts.turn
                                                     : w->facts.verdict};
    const bool claims = r.plan->claims || r.plan->takes_turn;
    if (r.last.cluster != w->facts.cluster) {
        r.last = (struct verdict){.lane = r.last.lane,
                                  .serial = r.last.serial,
                                  .cluster = w->facts.cluster};
    }
    r.last.serial++;
    memcpy(r.last.holder, w->facts.machine, sizeof r.last.holder);
    r.last.tries_edit = r.plan->has_edits;
    const enum claim_result claim = claims ? w->claim(w, &r.last) : CLAIM_WON;
    if (claim != CLAIM_WON) {
        return claim == CLAIM_REFUSED ? ROUND_WORKED : ROUND_FAILED;
    }
    if (claims && r.last.lane == 0) {
        w->ledger.verdict_serial = r.last.serial;
    }
    const bool is_done = carry_out(&r);
    if (!is_done) {
        (void)w->take_back(w); /* or the next round does */
    } else if (r.outcome != OUTCOME_TRYING) {
        w->memory.forced = ORDER_NONE;
    }
    if (claims) {
        tell_failures(&r);
        r.last.holder[0] = '\0';
        w->release(w, &r.last);
    }
    free(r.installed.all);
    free(r.published.all);
    return w->save(w) && is_done ? ROUND_WORKED : ROUND_FAILED;
}

/* A trial may have ended between its commit and the saving of the new bases.
 * Once the shared files have moved on, its files would look like edits. */
static bool recover_bases(struct share_world *w)
{
    if (!scan_local(w)) {
        return false;
    }
    rules_note_scan(&w->ledger, &w->memory);
    ledger_each(p, &w->ledger)
    {
        if (p->state != PATH_OWN && entry_equal(&p->local, &p->shared)) {
            ledger_agree(&w->ledger, p, &p->local);
        }
    }
    return true;
}

/* The local files are followed during an outage too. */
static bool read_all(struct share_world *w)
{
    const bool was_interrupted =
        w->ledger.needs_reload && !w->memory.has_scanned;
    if (!w->take_back(w) || (was_interrupted && !recover_bases(w))) {
        return false;
    }
    if (w->read_shared(w)) {
        return w->read_service(w) && scan_local(w);
    }
    if (scan_local(w)) {
        rules_note_scan(&w->ledger, &w->memory);
        (void)w->save(w); /* the round has failed anyway */
    }
    return false;
}

/* Such a claim is from before a crash. */
static void release_old_claim(struct share_world *w, struct verdict last)
{
    if (strcmp(last.holder, w->facts.machine) == 0 &&
        last.cluster == w->facts.cluster) {
        last.holder[0] = '\0';
        w->release(w, &last);
    }
}

enum round_result round_run(struct share_world *w)
{
    const struct decision *d = &w->decision;
    if (!read_all(w)) {
        /* An outage is nobody's silence. */
        w->memory.verdict.at_ns = w->memory.turn.at_ns = 0;
        w->memory.version_ns = w->memory.editing_ns = w->memory.queued_ns = 0;
        return ROUND_FAILED;
    }
    ledger_prune(&w->ledger); /* only now are all versions known */
    w->decision = rules_decide(&w->ledger, &w->memory, &w->facts);
    if (!w->save(w)) {
        return ROUND_FAILED;
    }
    if (d->state != SHARE_LOST && !d->may_be_standby) {
        w->tell(w, d->state == SHARE_UNINSTALLED ? NULL : &d->record);
    }
    if (d->state == SHARE_DUE) {
        return work(w);
    }
    release_old_claim(w, w->facts.verdict);
    if (w->facts.turn.lane != 0) {
        release_old_claim(w, w->facts.turn);
    }
    return ROUND_DECIDED;
}
