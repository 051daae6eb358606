#include "cmd/share/unit/runner.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/random.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/common/job.h"
#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/share/cluster/publisher.h"
#include "cmd/share/cluster/summary.h"
#include "cmd/share/files/stage.h"
#include "cmd/share/local/authors.h"
#include "cmd/share/local/journal.h"
#include "cmd/share/local/local_sync.h"
#include "cmd/share/local/packages.h"
#include "cmd/share/local/roots.h"
#include "cmd/share/rules/acl_masks.h"
#include "cmd/share/rules/identity.h"
#include "cmd/share/rules/own_writes.h"
#include "cmd/share/service/check.h"
#include "cmd/share/state.h"
#include "lib/base/clock.h"
#include "lib/base/file.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

#define JITTER_NS  (500 * MS_NS)
#define LOGGED_MAX 20               /* steps of one change */
#define REFUSED_NS (30 * SECOND_NS) /* until a refused write is repeated */

static struct runner *runner_of(struct share_world *w)
{
    return container_of(w, struct runner, world);
}

/* Keeps the first failure of the round. */
static bool succeeds(struct runner *r, enum status st, const struct fault *why)
{
    if (st != ST_OK && r->failure == ST_OK) {
        r->failure = st;
        r->why = *why;
        r->has_lost_blob = r->records.blobs.has_lost_one;
    }
    return st == ST_OK;
}

void runner_publish(struct runner *r)
{
    /* If /run is full, the reload fails too, and reports that. */
    (void)!file_write(r->run_dir, SHARE_DETAILS, 0600, buf_bytes(&r->details),
                      NULL);
    (void)!file_write(r->run_dir, SHARE_STATE, 0644, buf_bytes(&r->state),
                      NULL);
}

/* --- the trial attributes --- */

static bool is_refusal(int error)
{
    return error == EROFS || error == EACCES || error == EPERM ||
           error == ENOSPC || error == EDQUOT || error == E2BIG ||
           error == EOPNOTSUPP;
}

static void choose_right(struct runner *r)
{
    struct facts *f = &r->world.facts;
    if (r->refused_ns != 0 && job_now_ns() - r->refused_ns >= REFUSED_NS) {
        r->refused_ns = 0;
    }
    f->right = r->refused_ns != 0 ? CLAIM_DENIED : CLAIM_ALLOWED;
    if (!r->settings.has_trial || r->source.attrs.is_unsupported) {
        f->right = CLAIM_UNSUPPORTED;
    }
}

/* EEXIST and ENODATA mean that another machine has come first. */
static void note_write(struct runner *r, int error)
{
    struct fault why;
    r->is_source_due = true;
    r->source.has_read_attrs = false;
    if (is_refusal(error)) {
        r->refused_ns = job_now_ns();
        choose_right(r);
    } else if (error != 0 && error != EEXIST && error != ENODATA &&
               error != ENOENT) {
        (void)succeeds(r,
                       fault_sys(&why, error, "cannot record a trial in %s",
                                 r->source.attrs.directory),
                       &why);
    }
}

static struct verdict with_mark(const struct runner *r, struct verdict v)
{
    if (r->source.mark[0] != '\0' && v.lane == 0) {
        verdict_hold_back(&v, r->source.mark);
    }
    return v;
}

static enum claim_result claim(struct share_world *w, const struct verdict *v)
{
    struct runner *r = runner_of(w);
    const struct verdict written = with_mark(r, *v);
    const int error = trial_attrs_claim(&r->source.attrs, &written);
    note_write(r, error);
    if (error != 0) {
        return is_refusal(error) ? CLAIM_REFUSED : CLAIM_LOST;
    }
    r->claim = *v;
    r->beat_ns = job_now_ns() + BEAT_NS;
    return CLAIM_WON;
}

/* After a failure, the claim falls silent, so that an outage delays a trial
 * only once. */
static void beat(struct runner *r)
{
    if (r->beat_ns != 0 && job_now_ns() >= r->beat_ns) {
        r->claim.beats++;
        const struct verdict written = with_mark(r, r->claim);
        r->beat_ns = trial_attrs_replace(&r->source.attrs, &written) == 0
                         ? job_now_ns() + BEAT_NS
                         : 0;
    }
}

static void release(struct share_world *w, const struct verdict *v)
{
    struct runner *r = runner_of(w);
    struct verdict last = with_mark(r, *v);
    const bool is_last =
        v->lane == r->claim.lane && v->serial == r->claim.serial;
    last.beats = (is_last ? r->claim.beats : v->beats) + 1;
    r->beat_ns = 0;
    if (r->refused_ns == 0) {
        note_write(r, trial_attrs_replace(&r->source.attrs, &last));
    }
}

static void store_record(struct share_world *w,
                         const struct machine_record *record)
{
    struct runner *r = runner_of(w);
    struct trial_attrs *attrs = &r->source.attrs;
    scoped_buf files = {0}, paths = {0};
    suspects_update(&r->suspects, w);
    if (r->refused_ns != 0 || attrs->is_unsupported) {
        return;
    }
    summary_put_files(&files, w, &r->source, &r->suspects, READERS_OF_SHARE);
    const bool had_record = attrs->own.size > 0;
    const int error = trial_attrs_store_record(attrs, record, r->settings.name,
                                               buf_text(&files));
    /* Only once, because machines may disagree. But a removed source returns
     * without any trial attribute, as after `keelfs undo`. */
    if (!had_record && attrs->own.size > 0) {
        r->has_described = false;
    }
    if (error == 0 && record != NULL && !r->has_described) {
        summary_put_paths(&paths, r->settings.name, &r->source);
        r->has_described =
            trial_attrs_describe(attrs, buf_text(&paths)) != ENOENT;
    }
    if (error != 0 && error != ENOENT) {
        note_write(r, error);
    }
}

/* --- waiting --- */

bool runner_wait(struct runner *r, int64_t until_ns, bool wants_source)
{
    struct pollfd events[] = {
        {.fd = r->local.events, .events = POLLIN},
        {.fd = wants_source ? r->source_events : -1, .events = POLLIN},
        {.fd = r->local.mounts.fd, .events = POLLPRI}};
    if (r->local.has_deferred_event) {
        local_scan_take_events(&r->local);
    }
    for (bool is_first = true;; is_first = false) {
        beat(r);
        const int64_t now_ns = job_now_ns(), due_ns = r->local.due_ns;
        const bool is_due = due_ns != 0 && now_ns >= due_ns;
        if (now_ns >= until_ns || (is_due && !is_first)) {
            return is_due;
        }
        int64_t end_ns =
            due_ns > now_ns && due_ns < until_ns ? due_ns : until_ns;
        end_ns = r->beat_ns != 0 && r->beat_ns < end_ns ? r->beat_ns : end_ns;
        end_ns = is_due && wants_source ? now_ns : end_ns;
        const int64_t ms = (end_ns - now_ns + MS_NS - 1) / MS_NS;
        (void)poll(events, count_of(events), ms > INT_MAX ? -1 : (int)ms);
        if (events[0].revents != 0) {
            local_scan_take_events(&r->local);
        }
        if (events[2].revents != 0) {
            local_scan_take_mounts(&r->local);
        }
        /* A local save in several steps is not to be seen half done. */
        if (events[1].revents != 0 && r->local.due_ns == 0) {
            return true;
        }
        events[1].fd = events[1].revents != 0 ? -1 : events[1].fd;
    }
}

static bool pause_until(void *runner, int64_t until_ns)
{
    return runner_wait(runner, until_ns, false);
}

static void pause_briefly(void *runner)
{
    (void)runner_wait(runner, job_now_ns() + 10 * MS_NS, false);
}

static void beat_meanwhile(void *runner)
{
    beat(runner);
}

/* --- reading --- */

/* Stock etcd stores no modes or owners, so each machine keeps its own. */
static void keep_local_access(struct ledger *l)
{
    ledger_each(p, l)
    {
        struct entry *all[] = {&p->base, &p->loaded, &p->shared};
        const struct entry own =
            p->local.kind != ENTRY_NONE ? p->local : p->base;
        for (size_t i = 0; i < count_of(all); i++) {
            if (all[i]->kind == own.kind) {
                all[i]->mode = own.mode;
                all[i]->uid = own.uid;
                all[i]->gid = own.gid;
                all[i]->acl_mask = own.acl_mask;
            }
        }
    }
}

/* The service reads whatever the links in a root's name lead to now. */
static enum status follow_links(struct runner *r, struct fault *reterr)
{
    scoped_arena arena = {0};
    const struct ledger *l = &r->world.ledger;
    for (size_t i = 0; i < l->roots_count; i++) {
        const char *name = r->settings.roots[i].local;
        struct ledger checked = {0};
        char path[PATH_MAX];
        if (r->local.events >= 0) {
            root_watch_links(r->local.events, name);
        }
        if (roots_resolve_local(name, path, reterr) == ST_OK &&
            strcmp(path, l->roots[i].local) == 0) {
            continue;
        }
        const enum status st =
            roots_find_local(&r->settings, &arena, &checked, reterr);
        if (st != ST_OK) {
            return st;
        }
        local_scan_move_root(
            &r->local, i,
            arena_text(&r->arena, bytes_of(checked.roots[i].local)));
    }
    return ST_OK;
}

static bool read_local(struct share_world *w)
{
    struct runner *r = runner_of(w);
    struct fault why;
    enum status st = follow_links(r, &why);
    st = st == ST_OK ? local_scan(&r->local, &why) : st;
    if (st == ST_OK) {
        identities_compare(&w->ledger);
        own_writes_hide(&w->ledger, &w->facts);
        masks_follow_local(&w->ledger);
    }
    if (r->source.side.is_plain) {
        keep_local_access(&w->ledger);
    }
    if (st == ST_OK) {
        identities_adopt_harmless(&w->ledger);
    }
    w->facts.now_ns = job_now_ns();
    return succeeds(r, st, &why) &&
           !(r->minds_packages &&
             packages_have_interfered(&r->records, r->settings.name));
}

static bool sync_local(struct share_world *w)
{
    struct runner *r = runner_of(w);
    struct fault why;
    return succeeds(r, local_sync(&r->local.side, &why), &why);
}

static bool read_shared(struct share_world *w)
{
    struct runner *r = runner_of(w);
    const struct trial_attrs *attrs = &r->source.attrs;
    struct fault why;
    eventfd_t count;
    if (r->records.blobs.has_lost_one) {
        r->records.blobs.has_lost_one = false;
        local_scan_distrust(&r->local);
        w->ledger.revision = 0;
    }
    r->is_source_due |= r->source_events < 0 || w->ledger.revision == 0 ||
                        eventfd_read(r->source_events, &count) == 0 ||
                        source_has_new_accounts(&r->source);
    if (r->is_source_due) {
        r->is_source_due = !succeeds(r, source_refresh(&r->source, &why), &why);
        masks_follow_local(&w->ledger);
    }
    r->source.side.is_plain = r->local.side.is_plain = attrs->is_unsupported;
    if (attrs->is_unsupported) {
        keep_local_access(&w->ledger);
    }
    memcpy(w->facts.mark, r->source.mark, sizeof w->facts.mark);
    w->facts.cluster = attrs->cluster;
    w->facts.verdict = attrs->verdict;
    w->facts.turn = attrs->turn;
    w->facts.others = attrs->others;
    w->facts.others_count = attrs->others_count;
    choose_right(r);
    return !r->is_source_due;
}

void runner_name_daemons(struct runner *r)
{
    scoped_arena arena = {0};
    scoped_buf names = {0};
    struct units daemons;
    if (r->local.tracks_writers &&
        daemons_read(&arena, r->settings.units, &daemons)) {
        names_split(r->settings.units, &names);
        for (size_t i = 0; i < daemons.count; i++) {
            daemons_add(&names, &daemons.all[i]);
        }
        authors_set_daemons(&names);
    }
}

static bool read_service(struct share_world *w)
{
    struct runner *r = runner_of(w);
    struct fault why;
    runner_name_daemons(r);
    if (r->has_old_files) {
        w->facts.service = SERVICE_OFF;
        return true;
    }
    if (!r->settings.has_service) { /* it gives verdicts, and reloads in turn */
        w->facts.service = SERVICE_RUNNING;
        w->facts.restarts = r->settings.reload[0] != '\0';
        return true;
    }
    return reload_survey(&r->reload, &w->facts) ||
           succeeds(r,
                    fault_set(&why, ST_IO, "cannot ask systemd about %s",
                              r->settings.units),
                    &why);
}

static bool save(struct share_world *w)
{
    struct runner *r = runner_of(w);
    struct fault why;
    return succeeds(r, records_save(&r->records, &w->ledger, &why), &why);
}

enum status runner_read(struct runner *r, struct fault *reterr)
{
    r->failure = ST_OK;
    return read_shared(&r->world) && read_local(&r->world) &&
                   sync_local(&r->world)
               ? ST_OK
               : fault_set(reterr, r->failure, "%s", r->why.text);
}

/* --- changing files --- */

/* Returns the directory for copies of replaced files, and publishes it. */
static const char *choose_copies(struct runner *r)
{
    char date[32] = "";
    struct tm parts;
    for (time_t now = clock_unix_s(); r->copies[0] == '\0'; now++) {
        (void)strftime(date, sizeof date, RECORDS_COPIES "/%Y%m%d-%H%M%S",
                       localtime_r(&now, &parts));
        if (!file_exists(r->records.directory, date)) {
            (void)path_join(r->records.directory, date, r->copies);
            break;
        }
    }
    fields_set(&r->details, "copies", r->copies);
    return r->copies;
}

static bool keep_copies(struct runner *r, const struct side *s,
                        const struct steps *steps)
{
    struct fault why;
    bool has_one = false;
    for (size_t i = 0; i < steps->count; i++) {
        has_one |= steps->all[i].keeps_copy;
    }
    if (has_one) {
        ctl_note("saving the files that are replaced in %s", choose_copies(r));
    }
    return succeeds(r, stage_keep_copies(s, steps, r->copies, &why), &why);
}

/* A merge is a version that nobody has written, so each one is named. */
static void log_steps(struct ledger *l, const char *verb,
                      const struct steps *steps)
{
    size_t count = 0;
    for (size_t i = 0; i < steps->count; i++) {
        const struct step *s = &steps->all[i];
        const bool is_merged = ledger_get(l, s->key)->state == PATH_MERGED;
        scoped_buf path = {0}, shown = {0};
        if (s->result == STEP_DONE && (is_merged || count++ < LOGGED_MAX)) {
            ledger_put_path(l, s->key, false, &path);
            quote_put(&shown, buf_bytes(&path), QUOTE_LINE);
            ctl_note("%s %s%s%s", verb,
                     s->to.kind == ENTRY_NONE ? "the removal of " : "",
                     is_merged ? "a merge of two edits of " : "",
                     buf_text(&shown));
        }
    }
    if (count > LOGGED_MAX) {
        ctl_note("%s %zu more paths", verb, count - LOGGED_MAX);
    }
}

static bool install(struct share_world *w, struct steps *steps)
{
    struct runner *r = runner_of(w);
    struct fault why;
    local_scan_expire(&r->local);
    if (!keep_copies(r, &r->local.side, steps) ||
        !succeeds(r, journal_install(&r->records, &r->local.side, steps, &why),
                  &why)) {
        return false;
    }
    log_steps(&w->ledger, "installed", steps);
    return true;
}

static bool commit(struct share_world *w)
{
    struct runner *r = runner_of(w);
    struct fault why;
    return succeeds(r, journal_commit(&r->records, &why), &why);
}

static bool take_back(struct share_world *w)
{
    struct runner *r = runner_of(w);
    struct fault why;
    if (journal_exists(&r->records)) {
        local_scan_expire(&r->local);
    }
    return succeeds(r, journal_take_back(&r->records, &why), &why);
}

static enum part_result publish(struct share_world *w, const struct part *part)
{
    struct runner *r = runner_of(w);
    r->is_source_due = true;
    if (part->new_mark[0] != '\0' && r->source.mark[0] == '\0') {
        verdict_name(part->new_mark, r->source.mark);
        r->beat_ns = r->beat_ns != 0 ? job_now_ns() : 0;
        beat(r); /* so with_mark() precedes the first part */
    }
    if (!keep_copies(r, &r->source.side, &part->steps)) {
        return PART_FAILED;
    }
    struct fault why;
    const enum part_result result =
        publisher_run(&r->source, part, pause_briefly, r, &why);
    if (result == PART_FAILED) {
        r->unpublished = why;
    } else if (result == PART_PUBLISHED) {
        r->unpublished.text[0] = '\0';
        log_steps(&w->ledger, "published", &part->steps);
    }
    return result;
}

/* --- the service --- */

static void announce_trial(struct runner *r, bool restarts)
{
    fields_set(&r->state, "change", CHANGE_WAITING);
    fields_set(&r->state, "restart", restarts ? "yes" : "");
    runner_publish(r);
}

static bool check(struct share_world *w, bool is_trial)
{
    struct runner *r = runner_of(w);
    scoped_buf output = {0};
    announce_trial(r, r->settings.restarts);
    /* Commands show why a trial has failed, so that output must stay. */
    share_state_read(share_machine_root(), r->settings.name, SHARE_CHECK_OUTPUT,
                     &output);
    const bool passes = check_compile(&r->settings, pause_briefly, r) &&
                        check_passes(&r->settings, pause_briefly, r);
    local_scan_expire(&r->local); /* cmd-H1 must not depend on inotify */
    if (!passes && !is_trial && output.size > 0) {
        check_keep_output(&r->settings, &output);
    }
    return passes;
}

static bool has_changed(void *runner)
{
    struct runner *r = runner;
    bool has = !read_local(&r->world);
    ledger_each(p, &r->world.ledger)
    {
        has |= p->state != PATH_OWN && p->state != PATH_BUSY &&
               p->hold < HOLD_LONG && !entry_equal(&p->local, &p->tried);
    }
    return has;
}

/* A new machine gets a path before the service that needs it can run, so the
 * first reload may fail. It then has no earlier files to go back to. */
static enum outcome load_path(struct runner *r)
{
    if (r->settings.reload[0] == '\0') {
        return OUTCOME_GOOD;
    }
    r->local.reload = (struct last_reload){.began_ns = job_now_ns()};
    const int status = check_run_reload(&r->settings, pause_briefly, r);
    r->local.reload.ended_ns = job_now_ns();
    if (status == 0) {
        return OUTCOME_GOOD;
    }
    if (ledger_root(&r->world.ledger, 0)->base.kind == ENTRY_NONE) {
        ctl_warn("the reload has failed, but %s stays, because it is new here",
                 r->settings.roots[0].local);
        return OUTCOME_NONE;
    }
    return status == CHILD_TIMED_OUT ? OUTCOME_TIMED_OUT
                                     : OUTCOME_RELOAD_FAILED;
}

static enum outcome load(struct share_world *w, struct load_request request)
{
    struct runner *r = runner_of(w);
    if (r->has_old_files) {
        return OUTCOME_NONE;
    }
    /* Nothing tells reliably which version of a unit systemd has read. */
    const enum outcome units = w->facts.unit_files.size > 0
                                   ? reload_unit_files(&r->reload)
                                   : OUTCOME_NONE;
    if (outcome_is_bad(units)) {
        return units;
    }
    request.restarts |= reload_restarts(&r->reload);
    request.grace_ns = r->settings.has_trial ? request.grace_ns : 0;
    announce_trial(r, request.restarts);
    const enum outcome outcome = r->settings.has_service
                                     ? reload_run(&r->reload, request)
                                     : load_path(r);
    local_scan_expire(&r->local); /* as after the check */
    if (outcome_is_bad(outcome)) {
        ctl_warn("after a change of %s, %s", w->ledger.roots[0].local,
                 outcome_text(outcome));
    }
    return outcome;
}

/* --- its life --- */

void runner_init(struct runner *r, const struct share_settings *settings)
{
    scoped_arena arena = {0};
    struct facts *f = &r->world.facts;
    uint32_t random = 0;
    *r = (struct runner){.world = {.read_local = read_local,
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
                                   .publish = publish},
                         .settings = *settings,
                         .source_events = -1,
                         .is_source_due = true};
    records_init(&r->records, settings->name);
    (void)share_run_dir(share_machine_root(), settings->name, r->run_dir);
    const struct side side = {.ledger = &r->world.ledger,
                              .blobs = &r->records.blobs};
    r->local = (struct local_scan){.side = side,
                                   .events = -1,
                                   .mounts.fd = -1,
                                   .has_trial = settings->has_trial};
    r->source =
        (struct source){.side = side, .on_path = beat_meanwhile, .arg = r};
    r->source.side.is_source = true;
    r->source.side.stores_names = strcmp(settings->owners, "numbers") != 0;
    r->source.side.machine = f->machine;
    r->reload = (struct reload){.settings = &r->settings,
                                .ledger = &r->world.ledger,
                                .state = &r->state,
                                .last = &r->local.reload,
                                .pause = pause_until,
                                .has_changed = has_changed,
                                .arg = r};
    (void)!getrandom(&random, sizeof random, GRND_NONBLOCK);
    f->jitter_ns = random % JITTER_NS;
    f->keeps_own_writes = settings->keeps_own_writes;
    f->own_lines = settings->own_lines;
    f->merge = blobs_merge;
    f->copy_lines = blobs_copy_lines;
    f->arg = &r->records.blobs;
}

static void clear_ledger(struct runner *r)
{
    ledger_fini(&r->world.ledger);
    r->world.ledger = (struct ledger){0};
    local_scan_expire(&r->local);
    arena_clear(&r->arena);
}

enum status runner_open(struct runner *r, struct fault *reterr)
{
    struct ledger *l = &r->world.ledger;
    clear_ledger(r);
    names_split(r->settings.ignore, &l->ignore);
    enum status st = roots_find_local(&r->settings, &r->arena, l, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (!source_is_reachable(r->settings.mount)) {
        return fault_set(reterr, ST_NO_LEADER, "the mount at %s does not work",
                         r->settings.mount);
    }
    verdict_name(machine_own_name(&r->arena), r->world.facts.machine);
    r->world.facts.serial = records_serial(&r->records);
    st = roots_find_sources(&r->settings, !records_exist(&r->records),
                            &r->arena, l, reterr);
    st = st == ST_OK ? records_load(&r->records, &r->arena, l, reterr) : st;
    st = st == ST_OK ? source_open(&r->source, reterr) : st;
    return st == ST_OK ? records_create(&r->records, reterr) : st;
}

void runner_fini(struct runner *r)
{
    suspects_fini(&r->suspects);
    source_close(&r->source);
    ledger_fini(&r->world.ledger);
    arena_fini(&r->reload.arena);
    buf_fini(&r->reload.watched);
    buf_fini(&r->world.facts.unit_files);
    buf_fini(&r->state);
    buf_fini(&r->details);
    arena_fini(&r->arena);
}
