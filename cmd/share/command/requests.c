#include "cmd/share/command/requests.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/common/job.h"
#include "cmd/common/progress.h"
#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/share/command/differences.h"
#include "cmd/share/local/pause_file.h"
#include "cmd/share/owners/owners.h"
#include "cmd/share/state.h"
#include "cmd/share/unit/bind_mount.h"
#include "lib/base/file.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

#define POLL_MS    100
#define TIMEOUT_NS (600 * SECOND_NS)
#define FINISH_NS  (30 * SECOND_NS)

/* Returns false if no check has failed on this machine. */
static bool print_check_output(const struct share_settings *s)
{
    char dir[PATH_MAX];
    scoped_buf output = {0}, shown = {0};
    const bool has_failed =
        file_read(share_run_dir(share_machine_root(), s->name, dir),
                  SHARE_CHECK_OUTPUT, &output, NULL) == ST_OK;
    quote_put(&shown, buf_bytes(&output), QUOTE_LINES);
    (void)fputs(buf_text(&shown), stderr);
    return has_failed;
}

static enum status explain(const struct share_settings *s,
                           enum share_request request,
                           const struct buf *details, struct fault *reterr)
{
    scoped_arena arena = {0};
    char *rest = arena_text(&arena, bytes_of(fields_get(details, "findings")));
    struct owners_finding first;
    if (!owners_next_finding(&rest, &first)) {
        return fault_set(reterr, ST_INVALID,
                         "the files still differ: see 'journalctl -u %s'",
                         s->share);
    }
    const bool blames_check =
        strstr(first.problem, outcome_text(OUTCOME_CHECK_FAILED)) != NULL;
    if (blames_check && print_check_output(s) && request == REQUEST_NONE) {
        return fault_set(reterr, ST_INVALID,
                         "the shared files fail the check on this machine: add "
                         "what they need here, such as a module or a "
                         "certificate, or correct them on another machine");
    }
    return fault_set(reterr, ST_INVALID, "%s", first.problem);
}

/* A restart of the share forgets the request. */
static enum status await_request(const struct share_settings *s, const char *id,
                                 int64_t timeout_ns, struct buf *details,
                                 struct fault *reterr)
{
    scoped_arena arena = {0};
    const int64_t deadline_ns = job_now_ns() + timeout_ns;
    const struct unit *unit = unit_read_one(&arena, s->share);
    const pid_t pid = unit != NULL ? (pid_t)unit->main_pid : 0;
    while (!fields_has(details, "served", id)) {
        if (pid <= 0 || kill(pid, 0) != 0) {
            return fault_set(reterr, ST_IO,
                             "%s has stopped: see 'journalctl -u %s'", s->share,
                             s->share);
        }
        if (job_now_ns() >= deadline_ns) {
            return fault_set(reterr, ST_TIMEOUT,
                             "%s has not finished in ten minutes: see 'keelfs "
                             "status'",
                             s->share);
        }
        progress_moved(NULL, 0, 0);
        machine_sleep_ms(POLL_MS);
        share_state_read(share_machine_root(), s->name, SHARE_DETAILS, details);
    }
    return ST_OK;
}

static enum status send_and_wait(const struct share_settings *s,
                                 enum share_request request, int64_t timeout_ns,
                                 struct buf *details, struct fault *reterr)
{
    static const char *const words[] = REQUEST_WORDS;
    scoped_buf id = {0}, text = {0};
    buf_printf(&id, "%d-%" PRId64, getpid(), job_now_ns());
    buf_printf(&text, "%s %s", words[request], buf_text(&id));
    enum status st =
        share_message_send(s->name, SHARE_REQUEST, buf_text(&text), reterr);
    (void)fflush(stdout);
    progress_begin("waiting for the service", NULL);
    st = st == ST_OK
             ? await_request(s, buf_text(&id), timeout_ns, details, reterr)
             : st;
    progress_end();
    return st;
}

enum status requests_send(const struct share_settings *s,
                          enum share_request request, struct fault *reterr)
{
    scoped_buf details = {0};
    const enum status st =
        send_and_wait(s, request, TIMEOUT_NS, &details, reterr);
    if (st == ST_OK && !fields_has(&details, "copies", "")) {
        (void)printf("The files that differed are saved in %s.\n",
                     fields_get(&details, "copies"));
    }
    return st == ST_OK && fields_has(&details, "differs", "yes")
               ? explain(s, request, &details, reterr)
               : st;
}

void requests_let_finish(const struct share_settings *s)
{
    scoped_buf details = {0};
    struct fault unused;
    if (source_is_reachable(s->mount)) {
        (void)send_and_wait(s, REQUEST_NONE, FINISH_NS, &details, &unused);
    }
}

/* --- --pause --- */

/* As the user types it. */
static const char *name_of(const struct share_settings *s)
{
    return s->has_service ? s->name : s->roots[0].local;
}

static bool is_started(const struct share_settings *s)
{
    char dir[PATH_MAX];
    return file_exists(share_run_dir(share_machine_root(), s->name, dir),
                       SHARE_STATE);
}

/* A trial that is in progress would publish an edit that follows at once. */
void requests_pause(const struct share_settings *s)
{
    scoped_buf details = {0}, word = {0};
    struct records records;
    struct fault why;
    records_init(&records, s->name);
    if (!records_exist(&records) || bind_mount_has_left_old_files(s)) {
        ctl_fail(CTL_ERROR,
                 "cannot pause %s, because this machine does not have the "
                 "shared files yet: see 'keelfs status'",
                 name_of(s));
    }
    ctl_check(pause_file_create(&records, &why), &why);
    if (is_started(s) &&
        send_and_wait(s, REQUEST_NONE, TIMEOUT_NS, &details, &why) != ST_OK) {
        ctl_fail(CTL_ERROR, "the share has not confirmed the pause: %s",
                 why.text);
    }
    quote_shell_word(&word, name_of(s));
    (void)printf("%s is paused on this machine. Edit its files, and then run "
                 "'keelfs share %s' with --diff, --publish or --reset.\n",
                 name_of(s), buf_text(&word));
}

/* --- --diff, --reset and --publish --- */

/* A missing source returns with the local versions. The other machines probably
 * have the bases, which are in `tried`. */
static void preview_return(struct runner *r, const struct share_path *p)
{
    const bool is_missing = p->shared.kind == ENTRY_NONE;
    const bool is_root = p->key[1] == '\0';
    const bool is_edited =
        p->package != PACKAGE_PRISTINE && !entry_equal(&p->local, &p->tried);
    if (is_missing && is_root) {
        differences_print(r, p->key, &p->shared, &p->local, false);
    } else if (is_edited) {
        differences_print(r, p->key, is_missing ? &p->tried : &p->shared,
                          &p->local, false);
    }
}

/* It runs the rules on a copy of the share's ledger, which it does not save.
 * Returns whether the request replaces more than the share would by itself. */
static bool preview(struct runner *r, enum share_request request)
{
    struct share_world *w = &r->world;
    struct fault why;
    bool replaces = false;
    ctl_check(runner_open(r, &why), &why);
    ctl_check(runner_read(r, &why), &why);
    (void)w->read_service(w);
    ledger_each(p, &w->ledger)
    { /* the request moves the bases that it overrules */
        p->tried = p->base;
    }
    w->memory.request = request;
    w->decision = rules_decide(&w->ledger, &w->memory, &w->facts);
    const struct decision d = w->decision;
    if (d.state == SHARE_UNINSTALLED) {
        ctl_fail(CTL_ERROR,
                 "this machine no longer has %s: install it, or run 'keelfs "
                 "share --stop %s'",
                 r->settings.units, r->settings.name);
    }
    ledger_each(p, &w->ledger)
    {
        const bool is_reset = request == REQUEST_RESET;
        if (d.lost == LOST_SHARED_ROOT && !is_reset) {
            preview_return(r, p);
        }
        const bool is_shown =
            d.state != SHARE_LOST &&
            p->state == (is_reset ? PATH_INCOMING : PATH_EDITED);
        if (is_shown) {
            differences_print(r, p->key, is_reset ? &p->local : &p->shared,
                              is_reset ? &p->shared : &p->local, is_reset);
        }
        if (d.state != SHARE_LOST && p->state == PATH_MERGED) {
            differences_print(r, p->key, &p->shared, &p->merged, false);
        }
        replaces |= is_shown && (is_reset || !entry_equal(&p->base, &p->tried));
    }
    return replaces || (d.state == SHARE_LOST && request == REQUEST_PUBLISH);
}

/* Returns why --publish would not give the cluster a path's local version, or
 * NULL. */
static const char *why_left_out(const struct share_path *p)
{
    switch (p->state) {
    case PATH_INCOMING:
        return "has changed in the cluster, and this machine has yet to get it";
    case PATH_BUSY:
        return "is still being written, so it is left out";
    case PATH_STUCK:
        return "cannot be shared, so it is left out";
    default:
        return NULL;
    }
}

void requests_show_diff(const struct share_settings *s)
{
    static struct runner runner;
    runner_init(&runner, s);
    const bool overrules = preview(&runner, REQUEST_PUBLISH);
    const struct decision *d = &runner.world.decision;
    (void)fflush(stdout);
    ledger_each(p, &runner.world.ledger)
    {
        scoped_buf path = {0}, shown = {0};
        if (d->state != SHARE_LOST && why_left_out(p) != NULL) {
            ledger_put_path(&runner.world.ledger, p->key, false, &path);
            quote_put(&shown, buf_bytes(&path), QUOTE_LINE);
            ctl_note("Note: %s %s.", buf_text(&shown), why_left_out(p));
        }
    }
    if (d->state == SHARE_LOST) {
        ctl_warn("the share has lost track of its files: see 'keelfs status'");
    } else if (overrules) {
        ctl_warn("--publish would overrule changes in the cluster, and so asks "
                 "first");
    } else if (!d->has_edits) {
        ctl_note("This machine has no edits of %s to publish.", name_of(s));
    }
    runner_fini(&runner);
}

/* Prints which paths the share does not carry. Returns whether there are any.
 */
static bool report_obstacles(const struct share_settings *s)
{
    scoped_arena arena = {0};
    scoped_buf details = {0};
    bool has_one = false;
    share_state_read(share_machine_root(), s->name, SHARE_DETAILS, &details);
    char *rest = arena_text(&arena, bytes_of(fields_get(&details, "findings")));
    for (struct owners_finding one; owners_next_finding(&rest, &one);) {
        if (strcmp(one.code, SHARE_NOT_CARRIED) == 0) {
            ctl_warn("%s: %s", one.problem, one.remedy);
            has_one = true;
        }
    }
    return has_one;
}

void requests_resolve(const struct share_settings *s,
                      enum share_request request, bool is_confirmed)
{
    static struct runner runner;
    char dir[PATH_MAX];
    struct fault why;
    const char *name = s->has_service ? s->name : s->roots[0].local;
    if (!is_started(s)) {
        ctl_fail(CTL_ERROR, "%s does not run: first run 'systemctl start %s'",
                 s->share, s->share);
    }
    runner_init(&runner, s);
    if (preview(&runner, request) && !is_confirmed) {
        ctl_confirm(request == REQUEST_RESET
                        ? "Replace this machine's files by the shared ones?"
                        : "Give all machines this one's files?",
                    "--yes");
    }
    const bool keeps_packaged = runner.world.decision.counts[PATH_PACKAGED] > 0;
    const bool is_incomplete =
        request == REQUEST_RESET ? runner.world.decision.lacks_shared_version
                                 : runner.world.decision.counts[PATH_STUCK] > 0;
    runner_fini(&runner);
    /* That output is about earlier files. */
    machine_delete(share_run_dir(share_machine_root(), s->name, dir),
                   SHARE_CHECK_OUTPUT);
    if (requests_send(s, request, &why) != ST_OK) {
        ctl_fail(CTL_ERROR, "%s", why.text);
    }
    if (report_obstacles(s)) {
        if (is_incomplete) {
            ctl_fail(CTL_ERROR,
                     "the other files of %s are equal, but those still differ",
                     name);
        }
        (void)printf(
            "The other files of %s are equal here and in the cluster%s.\n",
            name, keeps_packaged ? ", apart from packages' changes" : "");
        return;
    }
    (void)printf("This machine and the cluster have the same files of %s%s.\n",
                 name, keeps_packaged ? ", apart from packages' changes" : "");
}
