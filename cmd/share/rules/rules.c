#include "cmd/share/rules/rules.h"

#include <fnmatch.h>

#include "cmd/share/rules/identity.h"
#include "cmd/share/rules/obstacles.h"
#include "cmd/share/rules/own_writes.h"
#include "cmd/share/rules/parts.h"
#include "cmd/share/rules/path_rules.h"
#include "lib/base/must.h"
#include "lib/base/text.h"

#define DEAD_NS   (4 * BEAT_NS)    /* a silent claim is taken over */
#define SETTLE_NS SECOND_NS        /* a change on the mount has steps */
#define YIELD_NS  (6 * SECOND_NS)  /* to the machine of a bad verdict */
#define ALONE_NS  (12 * SECOND_NS) /* if nobody gives a verdict */
#define PATIENCE_NS                                                            \
    (60 * SECOND_NS) /* for a pause in edits, or in restarts                   \
                      */
#define STAGGER 20   /* times the jitter, for a restart without a turn */
#define POLL_NS (2 * SECOND_NS) /* for what raises no event */

/* One call of rules_decide(). */
struct reconciler {
    struct ledger *ledger;
    struct memory *memory;
    const struct facts *facts;
    uint64_t stamp;
    bool has_incoming; /* including merges */
    bool has_unloaded; /* the service has not had some local version */
    bool has_arrived;  /* the cluster has such a version too */
    bool has_outdated; /* the cluster has a later one */
    struct decision decision;
};

uint64_t version_hash(struct share_version v)
{
    scoped_buf all = {0};
    write_u64(&all, v.names);
    write_svarint(&all, v.revision);
    return hash_of(buf_bytes(&all));
}

/* Returns whether that time has come, and otherwise asks for a decision then.
 */
static bool has_come(struct reconciler *r, int64_t time_ns)
{
    const bool has = r->facts->now_ns >= time_ns;
    if (!has && (r->decision.retry_ns == 0 || time_ns < r->decision.retry_ns)) {
        r->decision.retry_ns = time_ns;
    }
    return has;
}

static void poll_later(struct reconciler *r)
{
    (void)has_come(r, r->facts->now_ns + POLL_NS);
}

static void track_since(int64_t *since_ns, bool holds, int64_t now_ns)
{
    if (!holds || *since_ns == 0) {
        *since_ns = holds ? now_ns : 0;
    }
}

/* --- packages --- */

/* If an edit preceded the package's change, the result stays an edit. */
void rules_note_package(struct ledger *l, const char *key,
                        const struct entry *old, const struct entry *now,
                        enum package_change how)
{
    struct share_path *p = ledger_get(l, key);
    must(how != PACKAGE_NONE);
    if (entry_equal(old,
                    p->package != PACKAGE_NONE ? &p->packaged : &p->base)) {
        p->package = how > p->package ? how : p->package;
        p->packaged = *now;
        l->serial++; /* an earlier ledger would take the change for an edit */
    }
}

void rules_note_packaging(struct ledger *l, bool is_service_missing)
{
    rules_forget_failures(l);
    if (is_service_missing && l->has_had_service) {
        l->joined = 0;
        l->serial++;
    }
}

/* --- losing track --- */

static bool has_local_changes(const struct ledger *l)
{
    bool has = false;
    ledger_each(p, l)
    {
        const bool has_changed = p->package != PACKAGE_NONE
                                     ? !entry_equal(&p->local, &p->packaged)
                                     : path_has_edit(p);
        has |= has_changed && (l->joined >> key_root(p->key) & 1) != 0;
    }
    return has;
}

static bool are_sides_equal(const struct ledger *l)
{
    bool are_equal = true;
    ledger_each(p, l)
    {
        const bool is_only_packaged = p->package != PACKAGE_NONE &&
                                      entry_equal(&p->local, &p->packaged) &&
                                      entry_equal(&p->base, &p->shared);
        are_equal &= p->state == PATH_OWN || is_only_packaged ||
                     entry_equal(&p->local, &p->shared);
    }
    return are_equal;
}

/* No edit can turn a change time back, but the next one hides that. */
void rules_note_scan(struct ledger *l, struct memory *m)
{
    const int64_t recorded_ns = l->newest_ns;
    paths_observe(l);
    if (l->has_displaced) {
        return;
    }
    ledger_note_newest(l);
    if (!m->has_scanned && l->newest_ns < recorded_ns && has_local_changes(l)) {
        l->lost = LOST_OLD_FILES;
    }
    m->has_scanned = true;
}

static bool has_other_cluster(const struct ledger *l, const struct facts *f)
{
    return f->cluster != l->cluster || f->verdict.serial < l->verdict_serial;
}

void rules_note_return(struct ledger *l, const struct facts *f)
{
    bool has_source = false;
    for (size_t i = 0; i < l->roots_count; i++) {
        has_source |= ledger_root(l, i)->shared.kind != ENTRY_NONE;
    }
    const bool may_have_newer_files =
        has_source && (has_other_cluster(l, f) || l->lost == LOST_OLD_CLUSTER);
    if (!may_have_newer_files) {
        l->joined = 0;
        l->has_had_service = false;
        l->own_failure = l->shared_failure = (struct failure){0};
        l->serial++;
    }
}

static bool has_shared_changes(const struct ledger *l)
{
    bool has = false;
    ledger_each(p, l)
    {
        has |= p->state != PATH_OWN && !entry_equal(&p->shared, &p->base);
    }
    return has;
}

/* Nor can an edit turn a serial number back. A source that returns with this
 * machine's bases, as after an undone `rm -r`, has lost nothing of its files.
 */
static void notice_old_side(struct ledger *l, struct memory *m,
                            const struct facts *f)
{
    if (!m->has_looked && f->serial > l->serial && l->lost == LOST_NOT &&
        has_local_changes(l)) {
        l->lost = LOST_OLD_LEDGER;
    }
    const bool has_source = ledger_root(l, 0)->shared.kind != ENTRY_NONE;
    const bool is_undone = f->cluster == l->cluster && !has_shared_changes(l);
    if (l->joined != 0 && has_source && has_other_cluster(l, f) && !is_undone) {
        l->lost = LOST_OLD_CLUSTER;
    }
    if (has_source) {
        l->cluster = f->cluster;
        l->verdict_serial = f->verdict.serial;
    }
    if (!l->has_displaced && are_sides_equal(l)) {
        l->lost = LOST_NOT;
    }
    l->serial = f->serial > l->serial ? f->serial : l->serial;
    m->has_looked = true;
}

/* A root that is gone, or has lost all of several files at once, is more likely
 * an accident than an edit. Only a command can share an empty one. */
static enum lost_cause find_missing_root(struct reconciler *r, size_t i)
{
    struct ledger *l = r->ledger;
    const struct share_path *root = ledger_root(l, i);
    size_t base = 0, local = 0, shared = 0;
    for (struct share_path *p = NULL;
         (p = ledger_next_below(l, root->key, p)) != NULL;) {
        base += entry_has_contents(&p->base);
        local += entry_has_contents(&p->local);
        shared += entry_has_contents(&p->shared) && p->state != PATH_OWN;
    }
    const bool may_be_empty =
        base < 2 || r->memory->forced != REQUEST_NONE || local + shared == 0;
    const bool has_other_kind =
        root->base.kind != ENTRY_NONE && root->local.kind != root->shared.kind;
    /* The first parts of an edit can remove all files. */
    const bool is_emptied =
        shared == 0 && !may_be_empty && r->facts->mark[0] == '\0';
    if (root->shared.kind == ENTRY_NONE || is_emptied ||
        (has_other_kind && root->shared.kind != root->base.kind)) {
        return LOST_SHARED_ROOT;
    }
    const bool is_gone = has_other_kind || (local == 0 && !may_be_empty);
    return is_gone || root->is_foreign ? LOST_LOCAL_ROOT : LOST_NOT;
}

/* A missing source may return from a machine that had older files. */
static void keep_copies(struct ledger *l)
{
    ledger_each(p, l)
    {
        p->keeps_copy |=
            entry_has_contents(&p->local) && p->shared.kind == ENTRY_NONE;
    }
}

static enum lost_cause find_loss(struct reconciler *r)
{
    enum lost_cause lost = LOST_NOT;
    for (size_t i = 0; i < r->ledger->roots_count && lost == LOST_NOT; i++) {
        lost = find_missing_root(r, i);
        r->decision.lost_root = i;
    }
    if (lost == LOST_SHARED_ROOT) {
        keep_copies(r->ledger);
    }
    if (lost == LOST_NOT && r->ledger->has_displaced) {
        lost = LOST_DISPLACED;
    }
    if (parts_were_taken_back(r->ledger, r->facts) && lost == LOST_NOT) {
        lost = LOST_TAKEN_BACK;
    }
    return lost != LOST_NOT ? lost : r->ledger->lost;
}

/* --- joining, and commands --- */

/* With this base, the other side counts as the only change, and wins. */
static void give_up(struct ledger *l, struct share_path *p,
                    const struct entry *loser)
{
    if (p->state != PATH_OWN) {
        if (p->own.is_entangled) {
            own_writes_forget(p);
        }
        p->own.is_unclear = false;
        ledger_agree(l, p, loser);
        p->keeps_copy =
            entry_has_contents(loser) && !entry_equal(&p->local, &p->shared);
    }
}

/* The cluster cannot have such a file, so its absence there is no removal. */
static bool fits_only_here(const struct ledger *l, const struct share_path *p)
{
    return p->shared.kind == ENTRY_NONE && obstacle_is_too_large(l, &p->local);
}

/* A new machine gets the latest package. If another machine has the same file
 * from its upgrade, the shared version is the older one. */
static bool is_packaged_elsewhere(struct ledger *l, struct share_path *p,
                                  const struct facts *f)
{
    const struct share_path *parent = ledger_parent(l, p);
    const bool is_in_place =
        p->local.kind != ENTRY_NONE ||
        (parent != NULL && parent->local.kind == ENTRY_DIRECTORY);
    const uint64_t print = entry_fingerprint(p->key, &p->local);
    bool is = false;
    for (size_t i = 0; i < f->others_count; i++) {
        is |= versions_have(&f->others[i].packaged, print);
    }
    return is && is_in_place && print != entry_fingerprint(p->key, &p->shared);
}

bool rules_join_keeps(struct ledger *l, struct share_path *p,
                      const struct facts *f)
{
    return fits_only_here(l, p) || is_packaged_elsewhere(l, p, f);
}

static void join(struct ledger *l, size_t root, const struct facts *f)
{
    ledger_each(p, l)
    {
        if (key_root(p->key) == root && p->state != PATH_OWN) {
            own_writes_join(p, f);
            give_up(l, p, rules_join_keeps(l, p, f) ? &p->shared : &p->local);
            if (is_packaged_elsewhere(l, p, f)) {
                p->package = PACKAGE_PRISTINE;
                p->packaged = p->local;
            }
            p->loaded = p->local;
            l->needs_restart |= !entry_equal(&p->base, &p->shared);
        }
    }
    l->joined |= UINT32_C(1) << root;
}

static void join_new_roots(struct ledger *l, const struct facts *f)
{
    if (l->joined == 0) {
        l->lost = LOST_NOT;
    }
    for (size_t i = 0; i < l->roots_count; i++) {
        if ((l->joined >> i & 1) == 0 &&
            ledger_root(l, i)->shared.kind != ENTRY_NONE) {
            join(l, i, f);
        }
    }
}

void rules_join(struct ledger *l, struct memory *m, const struct facts *f)
{
    rules_note_scan(l, m);
    notice_old_side(l, m, f);
    join_new_roots(l, f);
}

static bool has_all_roots(struct ledger *l, bool is_local)
{
    bool has = true;
    for (size_t i = 0; i < l->roots_count; i++) {
        const struct share_path *root = ledger_root(l, i);
        has &= (is_local ? root->local : root->shared).kind != ENTRY_NONE;
    }
    return has;
}

static void let_local_side_win(struct reconciler *r, bool was_displaced)
{
    struct ledger *l = r->ledger;
    const bool is_lost = was_displaced || find_loss(r) != LOST_NOT;
    const bool has_mark = r->facts->mark[0] != '\0';
    const bool refuses_incoming = has_mark || r->decision.judged == FILES_BAD ||
                                  outcome_is_bad(l->shared_failure.outcome);
    l->publishing = has_mark ? PUBLISHING_PARTLY : l->publishing;
    paths_classify(l, r->facts);
    ledger_each(p, l)
    {
        const bool is_incoming =
            p->state == PATH_INCOMING || p->state == PATH_MERGED;
        const bool wins = is_lost || p->state == PATH_CONFLICT ||
                          p->package == PACKAGE_EDITED ||
                          (is_incoming && refuses_incoming);
        if (wins && p->package != PACKAGE_PRISTINE) {
            give_up(l, p, &p->shared);
        }
    }
}

static void take_request(struct reconciler *r)
{
    struct ledger *l = r->ledger;
    const enum share_request request = r->memory->request;
    r->memory->request = REQUEST_NONE;
    const bool would_take_half =
        request == REQUEST_RESET && r->facts->mark[0] != '\0';
    if (request == REQUEST_NONE || would_take_half ||
        !has_all_roots(l, request == REQUEST_PUBLISH)) {
        return;
    }
    const bool was_displaced = l->has_displaced;
    if (was_displaced) {
        identities_adopt_all(l);
        rules_note_scan(l, r->memory);
    }
    if (request == REQUEST_PUBLISH) {
        let_local_side_win(r, was_displaced);
    } else {
        ledger_each(p, l)
        {
            if (!own_writes_plan(p, r->facts, &p->shared)) {
                own_writes_forget(p);
            }
            give_up(l, p, fits_only_here(l, p) ? &p->shared : &p->local);
        }
    }
    l->lost = LOST_NOT;
    /* Otherwise nothing would be loaded, and the failure only forgotten. */
    l->needs_reload |=
        outcome_is_bad(l->shared_failure.outcome) && are_sides_equal(l);
    l->own_failure = l->shared_failure = (struct failure){0};
    l->known_bad = 0;
    r->memory->forced = request;
    r->memory->publish_ns = 0;
}

/* --- the verdict --- */

/* Any write but the mirror's would end a standby. A source that `keelfs undo`
 * has brought back looks the same, because it lacks the verdict. */
bool rules_may_be_standby(const struct ledger *l, const struct memory *m,
                          const struct facts *f)
{
    const struct verdict *v = &f->verdict;
    const bool is_foreign =
        v->serial == 0 ? m->primary != f->cluster : v->cluster != f->cluster;
    bool may = is_foreign && m->forced != REQUEST_PUBLISH;
    ledger_each(p, l)
    {
        may &= p->shared.kind != ENTRY_FILE || p->may_be_mirrored;
    }
    return may;
}

static enum shared_files judge(const struct reconciler *r)
{
    const struct verdict *v = &r->facts->verdict;
    const struct share_version files = r->decision.version;
    if (v->cluster != r->facts->cluster) { /* a standby has other revisions */
        const bool has_failed = r->decision.may_be_standby &&
                                outcome_is_bad(v->outcome) &&
                                v->version.names == files.names;
        return has_failed ? FILES_BAD : FILES_UNTRIED;
    }
    if (v->outcome == OUTCOME_NONE || !verdict_covers(v, files)) {
        return FILES_UNTRIED;
    }
    return v->outcome == OUTCOME_GOOD ? FILES_GOOD : FILES_BAD;
}

static void note_heartbeat(struct last_heartbeat *h, const struct verdict *v,
                           int64_t now_ns)
{
    if (h->at_ns == 0 || v->serial != h->serial || v->beats != h->beats) {
        *h = (struct last_heartbeat){now_ns, v->serial, v->beats};
    }
}

static void observe_verdict(struct reconciler *r)
{
    struct memory *m = r->memory;
    if (r->facts->verdict.serial != 0) {
        m->primary = r->facts->verdict.cluster == r->facts->cluster
                         ? r->facts->cluster
                         : 0;
    }
    r->decision.version = ledger_version(r->ledger);
    r->decision.may_be_standby =
        rules_may_be_standby(r->ledger, r->memory, r->facts);
    r->decision.judged = judge(r);
    note_heartbeat(&m->verdict, &r->facts->verdict, r->facts->now_ns);
    note_heartbeat(&m->turn, &r->facts->turn, r->facts->now_ns);
    if (m->version_ns == 0 || version_hash(r->decision.version) != m->version) {
        m->version_ns = r->facts->now_ns;
        m->version = version_hash(r->decision.version);
    }
}

static bool is_held(struct reconciler *r, const struct verdict *v,
                    const struct last_heartbeat *h)
{
    return v->holder[0] != '\0' && strcmp(v->holder, r->facts->machine) != 0 &&
           !has_come(r, h->at_ns + DEAD_NS);
}

static bool is_claimed_elsewhere(struct reconciler *r)
{
    return is_held(r, &r->facts->verdict, &r->memory->verdict);
}

/* Whether another machine is still at work on the parts of its edit. */
static bool awaits_parts(struct reconciler *r)
{
    const struct facts *f = r->facts;
    struct memory *m = r->memory;
    track_since(&m->mark_ns, f->mark[0] != '\0', f->now_ns);
    return m->mark_ns != 0 && strcmp(f->mark, f->machine) != 0 &&
           (is_claimed_elsewhere(r) || !has_come(r, m->mark_ns + DEAD_NS) ||
            !has_come(r, m->version_ns + DEAD_NS));
}

static bool has_last_verdict(const struct facts *f)
{
    return f->verdict.cluster == f->cluster &&
           strcmp(f->verdict.machine, f->machine) == 0;
}

static bool may_claim(const struct reconciler *r)
{
    return r->facts->right == CLAIM_ALLOWED && !r->decision.may_be_standby;
}

/* Whether this machine may load the shared files now. The machine of a bad
 * verdict goes first, so that a failed correction stops no second one. */
static bool may_follow(struct reconciler *r)
{
    const struct facts *f = r->facts;
    const struct memory *m = r->memory;
    const bool can_judge = may_claim(r) && f->service == SERVICE_RUNNING &&
                           !r->decision.has_edits &&
                           !r->decision.lacks_shared_version;
    if (outcome_is_bad(r->ledger->shared_failure.outcome)) {
        return false;
    }
    if (r->decision.judged == FILES_GOOD || m->forced == REQUEST_RESET) {
        return true;
    }
    if (r->decision.judged == FILES_BAD) {
        return can_judge && has_last_verdict(f);
    }
    if (f->right == CLAIM_UNSUPPORTED) {
        return true;
    }
    if (is_claimed_elsewhere(r)) {
        return false;
    }
    if (can_judge) {
        const bool yields =
            outcome_is_bad(f->verdict.outcome) && !has_last_verdict(f);
        return has_come(r, m->version_ns + f->jitter_ns +
                               (yields ? YIELD_NS : SETTLE_NS));
    }
    /* A machine that joins without a running service has nothing to lose. */
    const bool is_new = r->ledger->needs_restart &&
                        f->service != SERVICE_RUNNING &&
                        !outcome_is_bad(f->verdict.outcome);
    return is_new || has_come(r, m->version_ns + ALONE_NS);
}

/* --- failures --- */

void rules_forget_failures(struct ledger *l)
{
    l->own_failure = l->shared_failure = (struct failure){0};
}

void rules_note_failure(struct ledger *l, struct share_path *p)
{
    p->failed = path_has_edit(p) ? path_failure_print(l, p) : 0;
}

static void expire_failures(struct reconciler *r)
{
    struct ledger *l = r->ledger;
    struct failure *own = &l->own_failure, *shared = &l->shared_failure;
    const uint64_t run = r->facts->run;
    const bool has_new_run = run != 0 && run != own->run;
    const bool has_returned = run != 0 && shared->run == 0;
    if (own->stamp != r->stamp || has_new_run || !r->decision.has_edits) {
        *own = (struct failure){0};
    }
    if (shared->stamp != r->stamp || shared->version != r->memory->version ||
        has_returned) {
        *shared = (struct failure){0};
    }
    if (l->known_bad != r->stamp || !r->decision.has_edits) {
        l->known_bad = 0;
    }
    ledger_each(p, l)
    {
        p->failed = r->decision.has_edits ? p->failed : 0;
    }
}

/* A playbook makes the same typo everywhere, and only one machine may try it.
 * If all of another machine's failed edits are here, that outlasts its record.
 */
static bool has_failed_elsewhere(struct reconciler *r)
{
    struct ledger *l = r->ledger;
    bool has = l->known_bad != 0;
    for (size_t i = 0; i < r->facts->others_count; i++) {
        const struct versions *failed = &r->facts->others[i].failed;
        size_t found = 0;
        ledger_each(p, l)
        {
            found += failed->count > 0 && path_has_edit(p) &&
                     versions_have(failed, path_failure_print(l, p));
        }
        has |= found > 0;
        l->known_bad =
            found > 0 && found == failed->count ? r->stamp : l->known_bad;
    }
    return has;
}

/* A stopped service would pass any trial. */
static bool has_failed_here(const struct reconciler *r)
{
    bool is_same = true;
    ledger_each(p, r->ledger)
    {
        is_same &= p->failed ==
                   (path_has_edit(p) ? path_failure_print(r->ledger, p) : 0);
    }
    return is_same && r->facts->service >= SERVICE_OFF;
}

static bool is_known_bad(struct reconciler *r)
{
    if (!r->decision.has_edits || r->memory->forced != REQUEST_NONE) {
        return false;
    }
    return r->decision.record.failed.count > 0 ? has_failed_here(r)
                                               : has_failed_elsewhere(r);
}

/* --- the plan --- */

/* Whether the service is due to get the local version. */
static bool is_unloaded(const struct share_path *p)
{
    return p->state != PATH_BUSY && p->state != PATH_STUCK &&
           !entry_equal(&p->local, &p->loaded);
}

/* Returns whether a program is about to finish with a file. */
static bool count_paths(struct reconciler *r)
{
    bool is_open = false, is_paused = false;
    ledger_each(p, r->ledger)
    {
        r->decision.lacks_shared_version |=
            p->state == PATH_STUCK && !entry_equal(&p->shared, &p->base);
        r->decision.counts[p->state]++;
        r->decision.has_edits |= path_has_edit(p);
        r->has_incoming |= p->state == PATH_INCOMING || p->state == PATH_MERGED;
        r->has_unloaded |= is_unloaded(p);
        r->has_arrived |= is_unloaded(p) && p->state == PATH_EQUAL;
        r->has_outdated |= is_unloaded(p) && p->state == PATH_INCOMING;
        is_open |= p->state == PATH_BUSY && p->is_open;
        is_paused |= p->state == PATH_BUSY && p->hold == HOLD_BRIEF;
        if (p->state == PATH_BUSY && p->hold != HOLD_NONE) {
            poll_later(r);
        }
        if (p->obstacle == OBSTACLE_IMMUTABLE) {
            poll_later(r); /* chattr raises no event */
        }
    }
    struct memory *m = r->memory;
    r->has_unloaded |= r->decision.has_edits && m->forced == REQUEST_PUBLISH;
    track_since(&m->writing_ns, is_open, r->facts->now_ns);
    return is_paused || (is_open && !has_come(r, m->writing_ns + WRITER_NS));
}

static bool is_refused(const struct reconciler *r)
{
    return r->decision.judged == FILES_BAD ||
           outcome_is_bad(r->ledger->shared_failure.outcome);
}

static void choose_actions(struct reconciler *r)
{
    struct decision *decision = &r->decision;
    const struct ledger *l = r->ledger;
    const bool has_failed = outcome_is_bad(l->own_failure.outcome);
    const bool follows = (r->has_incoming || r->has_arrived) && may_follow(r);
    /* An outdated version may be a typo that another machine has corrected. */
    const bool must_follow =
        r->has_outdated && !(decision->has_edits && is_refused(r));
    const bool is_stale =
        r->has_unloaded || l->needs_reload || decision->record.failed.count > 0;
    const bool may_load =
        decision->has_edits ? !has_failed : !r->has_arrived || follows;
    if (has_failed || outcome_is_bad(l->shared_failure.outcome)) {
        poll_later(r); /* for a start by hand */
    }
    if (must_follow && !follows) {
        return;
    }
    const bool installs = r->has_incoming && follows;
    decision->plan.loads = installs               ? LOADS_INCOMING
                           : is_stale && may_load ? LOADS_LOCAL
                                                  : LOADS_NOTHING;
    const bool has_news = decision->has_edits && (!has_failed || installs) &&
                          (decision->counts[PATH_EDITED] > 0 || installs);
    /* The rest of this machine's edit may have been undone, or be in conflict.
     */
    const bool ends_mark = r->facts->mark[0] != '\0' && !has_failed &&
                           !outcome_is_bad(l->shared_failure.outcome) &&
                           (!is_stale || may_load);
    decision->plan.publishes = (has_news || ends_mark) &&
                               !decision->may_be_standby &&
                               has_come(r, r->memory->publish_ns);
}

/* Files with a good verdict still go to one machine at a time, until one has
 * confirmed it: they may suit only the machine where they were written. */
static void choose_trial(struct reconciler *r)
{
    const struct decision *decision = &r->decision;
    struct round_plan *plan = &r->decision.plan;
    const struct facts *f = r->facts;
    const struct memory *m = r->memory;
    const bool takes_shared = plan->loads == LOADS_INCOMING || r->has_arrived;
    const bool is_first = (decision->has_edits && r->has_unloaded) ||
                          decision->counts[PATH_MERGED] > 0 ||
                          (takes_shared && decision->judged != FILES_GOOD);
    const bool is_second = takes_shared && !f->verdict.is_confirmed;
    const bool is_trial = plan->publishes || (f->service == SERVICE_RUNNING &&
                                              (is_first || is_second));
    const bool edits_never_pause =
        m->editing_ns != 0 && f->now_ns - m->editing_ns >= PATIENCE_NS;
    plan->claims = is_trial && may_claim(r) ? CLAIMS_TRIAL : CLAIMS_NOTHING;
    plan->watches = edits_never_pause ? WATCHES_NOT
                    : is_first        ? WATCHES_FULLY
                                      : WATCHES_BRIEFLY;
}

/* --- restarts --- */

/* A daemon gets its unit, and the variables in /etc/default, only when it
 * starts. An interrupted trial may have started it with another unit. */
static bool changes_environment(const struct reconciler *r)
{
    const struct buf *unit_files = &r->facts->unit_files;
    bool does = r->memory->has_tried_environment ||
                (r->memory->was_interrupted && unit_files->size > 0);
    ledger_each(p, r->ledger)
    {
        const bool is_incoming =
            p->state == PATH_INCOMING || p->state == PATH_MERGED;
        if (is_unloaded(p) ||
            (is_incoming && r->decision.plan.loads == LOADS_INCOMING)) {
            scoped_buf path = {0};
            ledger_put_path(r->ledger, p->key, false, &path);
            does |= fnmatch("/etc/@(default|sysconfig)/*", buf_text(&path),
                            FNM_EXTMATCH) == 0 ||
                    path_is_within_any(buf_text(&path), unit_files);
        }
    }
    return does;
}

/* A machine that must not write cannot take a turn. It lets those go first that
 * can, and then waits for a random time. */
static bool awaits_quiet(struct reconciler *r)
{
    const struct memory *m = r->memory;
    const int64_t stagger_ns = SETTLE_NS + STAGGER * r->facts->jitter_ns;
    const bool is_quiet = !is_held(r, &r->facts->turn, &m->turn) &&
                          has_come(r, m->turn.at_ns + stagger_ns) &&
                          has_come(r, m->queued_ns + stagger_ns);
    return !is_quiet && !has_come(r, m->queued_ns + PATIENCE_NS + stagger_ns);
}

static void choose_restart(struct reconciler *r)
{
    struct round_plan *plan = &r->decision.plan;
    if (changes_environment(r)) {
        plan->restarts = RESTARTS_FOR_ENVIRONMENT;
    } else if (plan->loads == LOADS_INCOMING && r->ledger->needs_restart) {
        plan->restarts = RESTARTS_AFTER_JOIN;
    }
}

/* The service may have a quorum of its own, so running daemons are restarted in
 * turn. A trial's claim serves as a turn. */
static bool awaits_turn(struct reconciler *r)
{
    struct round_plan *plan = &r->decision.plan;
    const struct facts *f = r->facts;
    if (plan->claims == CLAIMS_TRIAL) {
        return is_claimed_elsewhere(r);
    }
    const bool interrupts = plan->loads != LOADS_NOTHING &&
                            f->service == SERVICE_RUNNING &&
                            (plan->restarts != RESTARTS_NOT || f->restarts);
    if (!interrupts || f->right == CLAIM_UNSUPPORTED) {
        return false;
    }
    track_since(&r->memory->queued_ns, true, f->now_ns);
    if (!may_claim(r)) {
        return awaits_quiet(r);
    }
    plan->claims = CLAIMS_TURN;
    return is_held(r, &f->turn, &r->memory->turn);
}

/* --- deciding --- */

static enum share_state plan_round(struct reconciler *r)
{
    struct decision *decision = &r->decision;
    const bool is_writing = count_paths(r);
    r->stamp = ledger_stamp(r->ledger);
    if (!is_writing) {
        expire_failures(r);
    }
    paths_record(r->ledger, &decision->record);
    if (is_writing) {
        return SHARE_WRITING;
    }
    if (r->facts->mark[0] != '\0' &&
        !parts_are_own(r->ledger, r->memory, r->facts)) {
        return awaits_parts(r) ? SHARE_WAITING : SHARE_BLOCKED;
    }
    r->ledger->needs_restart &= r->has_incoming;
    decision->is_known_bad = is_known_bad(r);
    if (decision->is_known_bad) {
        if (decision->record.failed.count > 0) {
            poll_later(r); /* for a start by hand */
        }
        return SHARE_BLOCKED;
    }
    choose_actions(r);
    if (decision->plan.loads != LOADS_NOTHING || decision->plan.publishes) {
        choose_trial(r);
        choose_restart(r);
        return awaits_turn(r) ? SHARE_WAITING : SHARE_DUE;
    }
    const bool awaits_load =
        r->has_arrived && !outcome_is_bad(r->ledger->own_failure.outcome);
    if ((r->has_incoming || awaits_load) && !is_refused(r)) {
        return SHARE_WAITING;
    }
    const bool differs = r->has_incoming || r->has_arrived ||
                         decision->has_edits || r->facts->mark[0] != '\0' ||
                         decision->counts[PATH_CONFLICT] > 0 ||
                         decision->counts[PATH_BUSY] > 0;
    return differs ? SHARE_BLOCKED : SHARE_IDLE;
}

static enum share_state reconcile(struct reconciler *r)
{
    struct ledger *l = r->ledger;
    if (r->facts->service == SERVICE_MISSING && l->has_had_service) {
        r->memory->request = REQUEST_NONE;
        return SHARE_UNINSTALLED;
    }
    l->has_had_service = r->facts->service != SERVICE_MISSING;
    /* A command's preview is a first look, and shows the worst case. */
    const bool is_first_look = !r->memory->has_looked;
    rules_join(l, r->memory, r->facts);
    observe_verdict(r);
    if (!awaits_parts(r) || is_first_look) {
        take_request(r);
    }
    r->decision.may_be_standby =
        rules_may_be_standby(r->ledger, r->memory, r->facts);
    r->decision.lost = find_loss(r);
    if (r->decision.lost != LOST_NOT) {
        return SHARE_LOST;
    }
    paths_classify(l, r->facts);
    return plan_round(r);
}

struct decision rules_decide(struct ledger *l, struct memory *m,
                             const struct facts *f)
{
    struct reconciler r = {.ledger = l, .memory = m, .facts = f};
    must(l->roots_count > 0 && f->now_ns > 0);
    memcpy(r.decision.record.machine, f->machine, sizeof f->machine);
    r.decision.state = reconcile(&r);
    const bool is_pending = r.decision.state == SHARE_DUE ||
                            r.decision.state == SHARE_WAITING ||
                            r.decision.state == SHARE_WRITING;
    m->forced = is_pending ? m->forced : REQUEST_NONE;
    m->editing_ns = is_pending ? m->editing_ns : 0;
    m->queued_ns = r.decision.state == SHARE_WAITING ? m->queued_ns : 0;
    must(r.decision.state != SHARE_WAITING || r.decision.retry_ns != 0);
    return r.decision;
}
