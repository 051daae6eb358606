#include "cmd/share/rules/round.h"

#include <stdlib.h>

#include "cmd/share/rules/own_writes.h"
#include "lib/base/must.h"

#define FULL_WATCH_NS  (5 * SECOND_NS)
#define BRIEF_WATCH_NS (1500 * MS_NS)
#define BACKOFF_MIN_NS (2 * SECOND_NS)
#define BACKOFF_MAX_NS (60 * SECOND_NS)

/* Each phase is a function that returns the next one. The table at the end of
 * this file has all allowed transitions. An idle round ends after DECIDE.
 *
 *   READ > DECIDE > CLAIM > INSTALL > LOAD > COMMIT > PUBLISH > JUDGE > RELEASE
 *                                       \                                 /
 *                                        `-------> TAKE_BACK >-----------'
 *
 * After an I/O error under the claim, ABORT leads to RELEASE. */
enum phase {
    PHASE_READ,      /* both sides, and the state of the service */
    PHASE_DECIDE,    /* rules.c makes the plan */
    PHASE_CLAIM,     /* the trial or the turn, if the plan needs one */
    PHASE_INSTALL,   /* incoming files, if there are any */
    PHASE_LOAD,      /* check the files, reload the service, and watch it */
    PHASE_COMMIT,    /* it has survived, so the installation stays */
    PHASE_TAKE_BACK, /* it has failed, and gets its earlier files */
    PHASE_PUBLISH,   /* the edits that have passed */
    PHASE_JUDGE,     /* give a good verdict, if the shared files were tried */
    PHASE_ABORT,     /* take back an unfinished installation */
    PHASE_RELEASE,   /* the claim, and save the ledger */
    PHASE_END
};

struct round {
    struct share_world *world;
    struct ledger *ledger;
    const struct decision *decision;
    const struct round_plan *plan;
    struct steps installed, published;
    /* OUTCOME_GOOD if the service has survived `tried` of every path. */
    enum outcome outcome;
    bool is_complete;    /* every incoming change was installed */
    bool was_unsure;     /* which files the service had before */
    struct verdict last; /* what to leave when the claim ends */
    enum round_result result;
};

static bool installs(const struct round *r)
{
    return r->plan->loads == LOADS_INCOMING;
}

/* --- reading and deciding --- */

/* Any version that the rules see may become a base, or be published. */
static bool scan_local(struct share_world *w)
{
    return w->read_local(w) && w->sync_local(w);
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
        if (p->state != PATH_OWN && !p->is_displaced &&
            entry_equal(&p->local, &p->shared)) {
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
    w->memory.was_interrupted |= was_interrupted;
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

static enum phase phase_read(struct round *r)
{
    struct memory *m = &r->world->memory;
    if (read_all(r->world)) {
        return PHASE_DECIDE;
    }
    /* An outage is nobody's silence. */
    m->verdict.at_ns = m->turn.at_ns = 0;
    m->version_ns = m->mark_ns = m->editing_ns = m->queued_ns = 0;
    r->result = ROUND_FAILED;
    return PHASE_END;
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

static enum phase phase_decide(struct round *r)
{
    struct share_world *w = r->world;
    const struct decision *d = r->decision;
    ledger_prune(r->ledger); /* only now are all versions known */
    w->decision = rules_decide(r->ledger, &w->memory, &w->facts);
    if (!w->save(w)) {
        r->result = ROUND_FAILED;
        return PHASE_END;
    }
    if (d->state != SHARE_LOST && !d->may_be_standby) {
        w->store_record(w, d->state == SHARE_UNINSTALLED ? NULL : &d->record);
    }
    if (d->state == SHARE_DUE) {
        return PHASE_CLAIM;
    }
    release_old_claim(w, w->facts.verdict);
    if (w->facts.turn.lane != 0) {
        release_old_claim(w, w->facts.turn);
    }
    r->result = ROUND_DECIDED;
    return PHASE_END;
}

/* --- claiming --- */

static struct verdict next_claim(const struct round *r)
{
    const struct facts *f = &r->world->facts;
    struct verdict v = r->plan->claims == CLAIMS_TURN ? f->turn : f->verdict;
    if (v.cluster != f->cluster) {
        v = (struct verdict){
            .lane = v.lane, .serial = v.serial, .cluster = f->cluster};
    }
    v.serial++;
    memcpy(v.holder, f->machine, sizeof v.holder);
    v.tries_edit = r->decision->has_edits;
    return v;
}

static enum phase phase_claim(struct round *r)
{
    struct share_world *w = r->world;
    const bool claims = r->plan->claims != CLAIMS_NOTHING;
    must(r->plan->loads != LOADS_NOTHING || r->plan->publishes);
    r->last = next_claim(r);
    const enum claim_result claim = claims ? w->claim(w, &r->last) : CLAIM_WON;
    r->result = claim == CLAIM_LOST ? ROUND_FAILED : ROUND_WORKED;
    if (claim != CLAIM_WON) {
        return PHASE_END;
    }
    if (claims && r->last.lane == 0) {
        r->ledger->verdict_serial = r->last.serial;
    }
    ledger_each(p, r->ledger)
    {
        p->tried = p->local;
    }
    r->outcome =
        w->facts.service == SERVICE_RUNNING ? OUTCOME_GOOD : OUTCOME_NONE;
    return r->plan->loads != LOADS_NOTHING ? PHASE_INSTALL : PHASE_PUBLISH;
}

/* --- installing and loading --- */

static bool is_received(const struct share_path *p)
{
    return p->state == PATH_INCOMING || p->state == PATH_MERGED;
}

static const struct entry *wanted_version(const struct share_path *p)
{
    return p->state == PATH_MERGED ? &p->merged : &p->shared;
}

/* If every step is skipped, a reload would only lead to the same plan. */
static bool install(struct round *r)
{
    size_t skipped = 0;
    ledger_each(p, r->ledger)
    {
        if (is_received(p)) {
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
            if (s->from.kind != s->to.kind && s->to.kind == p->shared.kind) {
                p->shared.acl_mask = s->to.acl_mask; /* it is inherited */
            }
        }
    }
    r->is_complete = skipped == 0;
    return skipped < r->installed.count;
}

/* After a crash from here on, nobody knows which files the service has. */
static enum phase phase_install(struct round *r)
{
    r->was_unsure = r->ledger->needs_reload;
    r->ledger->needs_reload = true;
    if (!r->world->save(r->world) || (installs(r) && !install(r))) {
        r->ledger->needs_reload = r->was_unsure;
        return PHASE_ABORT;
    }
    return PHASE_LOAD;
}

static int64_t grace_ns(const struct round *r)
{
    static const int64_t times[] = {[WATCHES_NOT] = 0,
                                    [WATCHES_BRIEFLY] = BRIEF_WATCH_NS,
                                    [WATCHES_FULLY] = FULL_WATCH_NS};
    return times[r->plan->watches];
}

/* A reload may need a key that has changed, as with BIND's rndc. */
static enum outcome load(struct round *r)
{
    struct share_world *w = r->world;
    struct load_request request = {.grace_ns = grace_ns(r),
                                   .restarts =
                                       r->plan->restarts != RESTARTS_NOT,
                                   .may_abandon = !installs(r)};
    if (!w->check(w, true)) {
        return OUTCOME_CHECK_FAILED;
    }
    w->memory.has_tried_environment =
        r->plan->restarts == RESTARTS_FOR_ENVIRONMENT;
    const enum outcome outcome = w->load(w, request);
    request.restarts = true;
    return outcome_is_bad(outcome) && w->memory.forced == REQUEST_RESET
               ? w->load(w, request)
               : outcome;
}

static enum phase phase_load(struct round *r)
{
    r->outcome = load(r);
    return outcome_is_bad(r->outcome) ? PHASE_TAKE_BACK : PHASE_COMMIT;
}

/* --- after a load --- */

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
    if (r->plan->claims == CLAIMS_TURN) {
        return;
    }
    v->is_confirmed = r->outcome == OUTCOME_GOOD && r->published.count == 0 &&
                      r->decision->judged == FILES_GOOD;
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
    r->world->memory.was_interrupted = false;
}

/* A directory that cannot be removed stays on this machine, like a package's.
 * If a file should have its place, that becomes a conflict. */
static void adopt_installed(struct round *r)
{
    for (size_t i = 0; i < r->installed.count; i++) {
        const struct step *s = &r->installed.all[i];
        struct share_path *p = ledger_get(r->ledger, s->key);
        if (p->is_displaced) {
            continue; /* the step may have gone to the wrong directory */
        }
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

/* The journal goes before the bases move. In the other order, a crash would
 * take the files back, and they would then look like an edit. */
static enum phase phase_commit(struct round *r)
{
    struct share_world *w = r->world;
    struct ledger *l = r->ledger;
    if ((installs(r) && !w->commit(w)) || !scan_local(w)) {
        w->memory.has_scanned = false; /* so recover_bases() follows */
        return PHASE_ABORT;
    }
    adopt_installed(r);
    ledger_note_newest(l); /* or an old /etc could undo the new bases */
    l->needs_restart &= !installs(r);
    if (has_changed_meanwhile(r) && r->plan->watches != WATCHES_NOT) {
        r->outcome = OUTCOME_TRYING;
    }
    if (r->outcome != OUTCOME_TRYING) {
        note_loaded(r);
        return r->plan->publishes ? PHASE_PUBLISH : PHASE_JUDGE;
    }
    if (w->memory.editing_ns == 0 && r->decision->has_edits) {
        w->memory.editing_ns = w->facts.now_ns;
    }
    return PHASE_RELEASE; /* the next round tries the newer files */
}

/* A take-back leaves a file alone that has changed since its installation. If
 * only the daemon has changed it, the earlier version is installed instead,
 * with the daemon's changes. `tried` has the earlier versions. */
static bool take_back_rewritten_files(struct round *r)
{
    struct share_world *w = r->world;
    struct steps steps = {0};
    ledger_each(p, r->ledger)
    {
        const bool is_rewritten =
            is_received(p) && entry_equal(&p->local, wanted_version(p)) &&
            !entry_equal(&p->local, &p->tried) && pair_differs(&p->own.last) &&
            !p->own.is_unclear;
        if (is_rewritten && own_writes_plan(p, &w->facts, &p->tried)) {
            steps_add(&steps, p, path_on_disk(p),
                      own_writes_added(p, &p->tried));
        }
    }
    steps_sort(&steps);
    const bool is_done =
        steps.count == 0 ||
        (w->save(w) && w->install(w, &steps) && w->commit(w) && scan_local(w));
    free(steps.all);
    return is_done;
}

/* Leaves the earlier versions in `tried`. The daemon may write when it starts.
 */
static bool take_back(struct round *r)
{
    struct share_world *w = r->world;
    if (!w->take_back(w)) {
        return false;
    }
    if (!installs(r)) {
        return true;
    }
    ledger_each(p, r->ledger)
    {
        p->tried = p->local;
    }
    return !w->facts.keeps_own_writes || !scan_local(w) ||
           take_back_rewritten_files(r);
}

/* After a take-back, gives the service its earlier files again, and returns how
 * they fare. Edits get their own trial within the same claim, because another
 * machine may have the same ones. */
static enum outcome load_earlier_files(struct round *r)
{
    struct share_world *w = r->world;
    struct load_request request = {.restarts = r->plan->restarts ==
                                               RESTARTS_FOR_ENVIRONMENT};
    if (!w->check(w, r->decision->has_edits)) {
        return OUTCOME_CHECK_FAILED;
    }
    if (r->decision->has_edits) {
        request.grace_ns = grace_ns(r);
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
    const struct decision *d = r->decision;
    const bool has_tried_all = installs(r)
                                   ? r->is_complete && !outcome_is_bad(earlier)
                                   : d->counts[PATH_INCOMING] == 0;
    return has_tried_all && !d->has_edits && d->counts[PATH_BUSY] == 0 &&
           !d->lacks_shared_version;
}

static enum phase phase_take_back(struct round *r)
{
    struct share_world *w = r->world;
    struct ledger *l = r->ledger;
    const struct decision *d = r->decision;
    w->memory.editing_ns = 0;
    if (!take_back(r)) {
        return PHASE_ABORT;
    }
    const enum outcome own = installs(r) ? load_earlier_files(r) : r->outcome;
    const bool has_bad_edits = d->has_edits && outcome_is_bad(own);
    ledger_each(p, l)
    {
        if (has_bad_edits) {
            rules_note_failure(l, p);
        }
    }
    if (!scan_local(w) || !w->read_service(w)) {
        return PHASE_ABORT;
    }
    if (has_changed_meanwhile(r)) {
        ledger_each(p, l)
        { /* the service may have read later edits too */
            if (has_bad_edits && p->failed == 0) {
                rules_note_failure(l, p);
            }
        }
        return PHASE_RELEASE;
    }
    struct failure failure = {.outcome = r->outcome,
                              .stamp = ledger_stamp(l),
                              .version = version_hash(d->version),
                              .run = w->facts.run};
    if (installs(r) || !d->has_edits) {
        l->shared_failure = failure;
    }
    if (has_bad_edits) {
        failure.outcome = own;
        l->own_failure = failure;
    } else {
        note_loaded(r); /* or there is nothing to go back to */
    }
    if (blames_shared_files(r, own) && d->judged != FILES_GOOD) {
        give_verdict(r, d->version);
    }
    return PHASE_RELEASE;
}

/* --- publishing, and the end of the claim --- */

static bool is_publishable(const struct share_path *p)
{
    const bool is_edit = p->state == PATH_EDITED || p->state == PATH_MERGED;
    return is_edit && p->hold < HOLD_LONG &&
           entry_equal(&p->base, &p->shared) &&
           !entry_equal(&p->tried, &p->shared);
}

/* One step without a place in the cluster would hold all others back. */
static bool has_place(struct ledger *l, const struct share_path *p)
{
    bool has = true;
    if (p->tried.kind != ENTRY_NONE) {
        while (has && (p = ledger_parent(l, p)) != NULL) {
            has = (is_publishable(p) ? p->tried : p->shared).kind ==
                  ENTRY_DIRECTORY;
        }
    }
    return has;
}

static bool publish(struct round *r)
{
    struct share_world *w = r->world;
    ledger_each(p, r->ledger)
    {
        if (is_publishable(p) && has_place(r->ledger, p)) {
            steps_add_atomic(&r->published, p, &p->shared, &p->tried);
        }
    }
    steps_sort(&r->published);
    const bool is_due = r->published.count > 0 || w->facts.mark[0] != '\0';
    const bool is_sent =
        !is_due || parts_publish(w, &r->published) != PART_FAILED;
    w->backoff_ns = is_sent ? 0 : 2 * w->backoff_ns + BACKOFF_MIN_NS;
    if (w->backoff_ns > BACKOFF_MAX_NS) {
        w->backoff_ns = BACKOFF_MAX_NS;
    }
    w->memory.publish_ns = w->facts.now_ns + w->backoff_ns;
    return w->read_shared(w);
}

static enum phase phase_publish(struct round *r)
{
    must(r->plan->publishes && !r->decision->may_be_standby);
    must(r->outcome == OUTCOME_GOOD || r->outcome == OUTCOME_NONE);
    return r->world->save(r->world) && publish(r) ? PHASE_JUDGE : PHASE_ABORT;
}

static bool has_tried_the_shared_files(const struct round *r)
{
    bool has = true;
    ledger_each(p, r->ledger)
    {
        const bool is_exempt =
            p->state == PATH_OWN ||
            ((p->package != PACKAGE_NONE || p->hold >= HOLD_LONG ||
              p->state == PATH_STUCK) &&
             entry_equal(&p->shared, &p->base));
        has &= is_exempt || entry_equal(&p->shared, &p->tried);
    }
    return has;
}

static enum phase phase_judge(struct round *r)
{
    if (r->outcome == OUTCOME_GOOD && has_tried_the_shared_files(r)) {
        give_verdict(r, ledger_version(r->ledger));
    }
    return PHASE_RELEASE;
}

static enum phase phase_abort(struct round *r)
{
    (void)r->world->take_back(r->world); /* or the next round does */
    r->result = ROUND_FAILED;
    return PHASE_RELEASE;
}

/* Others must know of a failed edit before they can claim. */
static void record_failures(struct round *r)
{
    struct machine_record record = r->decision->record;
    record.failed.count = 0;
    ledger_each(p, r->ledger)
    {
        if (p->failed != 0 && record.failed.count < VERSIONS_MAX) {
            versions_add(&record.failed, p->failed);
        }
    }
    r->world->store_record(r->world, &record);
}

static enum phase phase_release(struct round *r)
{
    struct share_world *w = r->world;
    if (r->result != ROUND_FAILED && r->outcome != OUTCOME_TRYING) {
        w->memory.forced = REQUEST_NONE;
    }
    if (r->plan->claims != CLAIMS_NOTHING) {
        record_failures(r);
        r->last.holder[0] = '\0';
        w->release(w, &r->last);
    }
    if (!w->save(w)) {
        r->result = ROUND_FAILED;
    }
    return PHASE_END;
}

/* --- the transitions --- */

#define TO(phase) (1U << PHASE_##phase)

static const struct {
    enum phase (*run)(struct round *r);
    unsigned allowed; /* a bit for each phase that may follow */
} phases[PHASE_END] = {
    [PHASE_READ] = {phase_read, TO(DECIDE) | TO(END)},
    [PHASE_DECIDE] = {phase_decide, TO(CLAIM) | TO(END)},
    [PHASE_CLAIM] = {phase_claim, TO(INSTALL) | TO(PUBLISH) | TO(END)},
    [PHASE_INSTALL] = {phase_install, TO(LOAD) | TO(ABORT)},
    [PHASE_LOAD] = {phase_load, TO(COMMIT) | TO(TAKE_BACK)},
    [PHASE_COMMIT] = {phase_commit,
                      TO(PUBLISH) | TO(JUDGE) | TO(RELEASE) | TO(ABORT)},
    [PHASE_TAKE_BACK] = {phase_take_back, TO(RELEASE) | TO(ABORT)},
    [PHASE_PUBLISH] = {phase_publish, TO(JUDGE) | TO(ABORT)},
    [PHASE_JUDGE] = {phase_judge, TO(RELEASE)},
    [PHASE_ABORT] = {phase_abort, TO(RELEASE)},
    [PHASE_RELEASE] = {phase_release, TO(END)}};

enum round_result round_run(struct share_world *w)
{
    struct round r = {.world = w,
                      .ledger = &w->ledger,
                      .decision = &w->decision,
                      .plan = &w->decision.plan};
    for (enum phase now = PHASE_READ; now != PHASE_END;) {
        const enum phase next = phases[now].run(&r);
        must((phases[now].allowed >> next & 1) != 0);
        now = next;
    }
    free(r.installed.all);
    free(r.published.all);
    return r.result;
}
