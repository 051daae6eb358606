/* `keelfs share`. It carries out a plan, and takes it back after a failure. */

#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/common/progress.h"
#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/local/share_name.h"
#include "cmd/share/cluster/definition.h"
#include "cmd/share/cluster/seeding.h"
#include "cmd/share/command/existing.h"
#include "cmd/share/command/plan.h"
#include "cmd/share/command/rebuild.h"
#include "cmd/share/command/requests.h"
#include "cmd/share/command/stop.h"
#include "cmd/share/commands.h"
#include "cmd/share/service/check.h"
#include "cmd/share/state.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

#define SETTINGS_FLAGS                                                         \
    "source,check,reload,restart,ignore,no-trial,owners,own-writes"

const struct ctl_flag ctl_share_flags[] = {
    {"directory", 0, CTL_LIST, "",
     "<PATH> Share this directory or file, instead of what keelfs finds; may "
     "be repeated, and adds to an existing share; if another share has the "
     "path, only reload the service for it"},
    {"source", 0, CTL_TEXT, "",
     "<PATH> Keep the first directory at this path on the mount; by default at "
     "its own path"},
    {"check", 0, CTL_TEXT, "",
     "<COMMAND> Run this shell command before each reload, and hold the change "
     "back if it fails; by default, that of the table of services"},
    {"reload", 0, CTL_TEXT, "",
     "<COMMAND> For a path without a service: run this shell command after "
     "each change, and hold the change back if it fails"},
    {"restart", 0, CTL_BOOL, "false",
     "Restart the service after a change, or with =false reload it; by "
     "default, only a known or checked service is reloaded"},
    {"ignore", 0, CTL_LIST, "",
     "<PATTERN> Make the files whose name or path matches this "
     "machine's own; may be repeated, and '' drops the earlier patterns"},
    {"no-trial", 0, CTL_BOOL, "false",
     "Load each change at once, without waiting for one machine to try it"},
    {"owners", 0, CTL_TEXT, "",
     "<HOW> Store owners as 'names', the default for a new share, or as "
     "'numbers'; converts an existing share"},
    {"own-writes", 0, CTL_TEXT, "",
     "<WHERE> Keep what the daemon itself writes 'local', or make it 'shared'; "
     "by default, the table of services decides"},
    {"pause", 0, CTL_BOOL, "false",
     "Neither publish nor receive changes on this machine until --publish or "
     "--reset, so that several edits are tried as one"},
    {"diff", 0, CTL_BOOL, "false",
     "Show what --publish would change in the cluster"},
    {"reset", 0, CTL_BOOL, "false",
     "Replace this machine's differing files by the shared ones, and save "
     "them"},
    {"publish", 0, CTL_BOOL, "false",
     "Let this machine's files win where they differ, and wait until they have "
     "been tried and shared"},
    {"stop", 0, CTL_BOOL, "false",
     "Stop sharing on this machine, and keep its files; with --directory, only "
     "that path"},
    {"yes", 'y', CTL_BOOL, "false", "Do not ask"},
    {0}};

/* What has been done, for take_back(). */
struct setup {
    struct share_plan *plan;
    struct buf old_drop_in;
    uint32_t seeded; /* a bit for each root */
    bool has_restarted;
    bool has_lost_race; /* another machine has made a first copy meanwhile */
    struct fault why;
};

/* --- the steps --- */

static enum status run_check(struct setup *u)
{
    return check_passes(&u->plan->settings, NULL, NULL)
               ? ST_OK
               : fault_set(&u->why, ST_INVALID,
                           "the check fails, and would hold back every "
                           "change: correct --check or the files");
}

/* Only files that go into the cluster must pass. */
static enum status run_known_check(struct setup *u)
{
    struct share_plan *p = u->plan;
    struct share_settings *s = &p->settings;
    scoped_buf output = {0};
    const int status = check_run(s, &output);
    if (status == CHECK_NO_PROGRAM) {
        ctl_note("Note: this machine lacks the check's program.");
        if (s->has_service && !s->restarts &&
            fields_has(&p->variables, "RESTART", "")) {
            fields_set(&p->variables, "RESTART", RESTART_IF_UNCHECKED);
            s->restarts = p->lacks_check = true;
        }
    } else if (status != 0 && (p->seeds & 1) != 0 && check_applies(s)) {
        check_report(s, status, &output);
        return fault_set(
            &u->why, ST_INVALID,
            "the check fails, and would hold back every change: "
            "correct the files, or repeat the command with --check ''");
    }
    return ST_OK;
}

/* A later drop-in or a settings file can override that of `keelfs share`. */
static enum status write_settings(struct setup *u)
{
    const struct share_plan *p = u->plan;
    scoped_buf text = {0}, effective = {0};
    buf_append(&text, buf_bytes(&u->old_drop_in));
    share_drop_in_change(&text, &p->variables);
    share_drop_in_write(p->settings.name, buf_bytes(&text));
    if (!systemctl("enable", NULL, p->settings.share) ||
        !share_settings_load(p->settings.name, &effective)) {
        return fault_set(&u->why, ST_IO, "cannot enable %s", p->settings.share);
    }
    registry_each (variable, &p->variables) {
        scoped_buf name = {0};
        buf_printf(&name, "%.*s", (int)strcspn(variable, "="), variable);
        if (!fields_has(&effective, buf_text(&name),
                        variable + name.size + 1)) {
            return fault_set(&u->why, ST_INVALID,
                             "another setting overrides %s: see 'systemctl cat "
                             "%s'",
                             buf_text(&name), p->settings.share);
        }
    }
    return ST_OK;
}

/* The first root is the last to be copied, because a machine that finds it
 * takes only the paths that are there. */
static enum status seed(struct setup *u)
{
    struct share_plan *p = u->plan;
    const struct ledger *l = &p->runner.world.ledger;
    for (size_t i = l->roots_count; i-- > 0;) {
        if ((p->seeds >> i & 1) == 0) {
            continue;
        }
        const bool has_numbers = strcmp(p->settings.owners, "numbers") == 0;
        const enum status st =
            seeding_run(&p->runner.source, i,
                        has_numbers ? OWNERS_NUMBERS : OWNERS_NAMES, &u->why);
        if (st == ST_EXISTS) {
            u->has_lost_race = true;
            u->seeded = 0; /* that machine may have joined them */
            return fault_set(&u->why, st,
                             "another machine has just created %s: run this "
                             "command again",
                             l->roots[i].source);
        }
        if (st == ST_TIMEOUT) {
            ctl_warn("a part of the copy may remain in %s: remove it before "
                     "you run this command again",
                     l->roots[i].source);
        }
        if (st != ST_OK) {
            return st;
        }
        u->seeded |= UINT32_C(1) << i;
        (void)printf("Copied %s to %s.\n", l->roots[i].local,
                     l->roots[i].source);
        (void)fflush(stdout);
    }
    return ST_OK;
}

/* The new share then need not read the source again. */
static enum status hand_over_ledger(struct setup *u)
{
    struct runner *r = &u->plan->runner;
    r->source.changes = 0;
    progress_begin("reading", "files");
    const enum status st = runner_read(r, &u->why);
    progress_end();
    return st == ST_OK ? records_save(&r->records, &r->world.ledger, &u->why)
                       : st;
}

/* A restart keeps what the share knows about its daemons. */
static enum status restart_share(struct setup *u)
{
    const struct share_settings *s = &u->plan->settings;
    u->has_restarted = true;
    const enum status st = write_settings(u);
    if (st == ST_OK && !systemctl("restart", NULL, s->share)) {
        return fault_set(&u->why, ST_IO,
                         "%s has not started: see 'journalctl -u %s'", s->share,
                         s->share);
    }
    return st;
}

/* The share itself checks the files that it takes from the cluster. */
static enum status carry_out(struct setup *u)
{
    struct share_plan *p = u->plan;
    const bool has_new_roots = (p->seeds | p->joins) != 0;
    if (!has_new_roots && p->variables.size == 0 &&
        existing_is_running(&p->settings)) {
        return share_is_enabled(&p->settings) ? ST_OK : write_settings(u);
    }
    const bool checks =
        p->differences == 0 &&
        (has_new_roots || !fields_has(&p->variables, "CHECK", ""));
    enum status st = ST_OK;
    if (!p->existed && p->settings.has_known_check) {
        st = run_known_check(u);
    } else if (checks) {
        st = run_check(u);
    }
    st = st == ST_OK ? seed(u) : st;
    st = st == ST_OK && !p->existed ? hand_over_ledger(u) : st;
    st = st == ST_OK ? restart_share(u) : st;
    if (st != ST_OK || !has_new_roots) {
        return st;
    }
    st = requests_send(&p->settings, REQUEST_NONE, &u->why);
    return st == ST_INVALID && p->differences == 0 ? ST_OK : st;
}

static void take_back(const struct setup *u)
{
    struct share_plan *p = u->plan;
    const struct share_settings *s = &p->settings;
    if (!p->existed && u->has_restarted) {
        (void)existing_remove(s->name);
    } else if (!p->existed) {
        share_plan_drop_records(p);
    }
    if (u->has_restarted && (p->existed || u->old_drop_in.size > 0)) {
        share_drop_in_write(s->name, buf_bytes(&u->old_drop_in));
        (void)systemctl("daemon-reload", NULL, NULL);
    }
    if (u->has_restarted && p->existed) {
        (void)systemctl("restart", NULL, s->share);
    }
    for (size_t i = 0; i < s->roots_count; i++) {
        if ((u->seeded >> i & 1) != 0) {
            seeding_undo(&p->runner.source, i);
        }
    }
}

static void print_effect(const struct share_plan *p)
{
    const struct share_settings *s = &p->settings;
    const bool restarts = s->restarts || !p->can_reload;
    const char *when = restarts
                           ? "on one machine at a time"
                           : "on one machine first, and then on the others";
    when = s->has_trial ? when : "at once";
    if (s->has_service) {
        (void)printf("A change %s the service %s.\n",
                     restarts ? "restarts" : "reloads", when);
    } else if (s->reload[0] != '\0') {
        (void)printf("A change runs the reload command %s.\n", when);
    } else {
        (void)printf("A change reaches the other machines %s.\n",
                     s->check[0] != '\0' ? "if it passes the check"
                                         : "without a check");
    }
}

static void print_result(const struct share_plan *p)
{
    const struct share_settings *s = &p->settings;
    scoped_buf roots = {0};
    (void)printf("%s %s shared. ", existing_put_roots(s, &roots),
                 s->roots_count > 1 ? "are" : "is");
    print_effect(p);
    if (s->keeps_own_writes) {
        (void)printf("What the daemon itself writes stays on its machine.\n");
    }
    if (p->existed && p->variables.size > 0) {
        existing_print_flags(s);
    }
    (void)fflush(stdout);
    if (p->lacks_check && p->can_reload) {
        ctl_note("Note: keelfs does not know whether its reload reads every "
                 "file and rejects a typo. For reloads, add --check COMMAND or "
                 "--restart=false.");
    }
}

/* A machine that is being set up may never have started the service. */
static void name_stopped_service(struct share_plan *p)
{
    scoped_buf words = {0};
    struct units daemons;
    bool is_in_use = !daemons_read(&p->arena, p->settings.units, &daemons);
    for (size_t i = 0; i < daemons.count; i++) {
        const struct unit *unit = &daemons.all[i];
        is_in_use |= !unit_is_inactive(unit) || unit->triggered_by.size > 0 ||
                     daemon_is_elected(share_machine_root(), unit);
        buf_puts(&words, " ");
        quote_shell_word(&words, unit->id);
    }
    if (!is_in_use && words.size > 0) {
        ctl_note("Note: the service does not run here. To start it: systemctl "
                 "enable --now%s",
                 buf_text(&words));
    }
}

/* A failure leaves the share working, because it does not need the definition.
 */
static void record_definition(const struct share_plan *p, bool may_be_standby)
{
    scoped_buf variables = {0};
    const struct buf none = {0};
    struct fault why;
    if (may_be_standby) {
        return;
    }
    const enum status st =
        share_settings_load(p->settings.name, &variables)
            ? definition_record(&p->settings, &variables,
                                p->existed ? &p->variables : &none, &why)
            : fault_set(&why, ST_IO, "cannot ask systemd about %s",
                        p->settings.share);
    if (st != ST_OK) {
        ctl_warn("later machines will not learn these settings until you "
                 "repeat the command: %s",
                 why.text);
    }
}

/* Returns false if `may_yield`, and another machine has made a first copy
 * meanwhile. This one can then join that. */
static bool share(const struct args *a, const char *name, bool may_yield)
{
    static struct share_plan plan;
    plan = (struct share_plan){0};
    struct setup u = {.plan = &plan};
    scoped_buf error = {0};
    share_plan_make(&plan, a, name);
    for (size_t i = 0; i < plan.settings.roots_count; i++) {
        const char *source = plan.runner.world.ledger.roots[i].source;
        if ((plan.converts >> i & 1) != 0 &&
            !owners_convert(source, plan.owners, &error)) {
            ctl_fail(CTL_ERROR, "%s", buf_text(&error));
        }
    }
    share_drop_in_read(plan.settings.name, &u.old_drop_in);
    /* A lost connection to this machine must not leave half a share. */
    (void)signal(SIGHUP, SIG_IGN);
    (void)signal(SIGPIPE, SIG_IGN);
    const struct share_world *w = &plan.runner.world;
    const bool may_be_standby =
        plan.seeds == 0 &&
        rules_may_be_standby(&w->ledger, &w->memory, &w->facts);
    const bool is_shared = carry_out(&u) == ST_OK;
    if (is_shared) {
        record_definition(&plan, may_be_standby);
        print_result(&plan);
    } else {
        take_back(&u);
    }
    if (!is_shared && !(u.has_lost_race && may_yield)) {
        ctl_fail(CTL_ERROR, "%s. %s was changed", u.why.text,
                 plan.converts != 0 ? "Nothing but the owners" : "Nothing");
    }
    if (is_shared && !plan.existed && (plan.joins & 1) != 0) {
        name_stopped_service(&plan);
    }
    buf_fini(&u.old_drop_in);
    share_plan_fini(&plan);
    return is_shared;
}

/* --- an existing share --- */

static void resolve(const struct args *a, const char *name, const char *flag)
{
    scoped_arena arena = {0};
    struct share_settings s;
    if (!existing_load(&arena, name, &s)) {
        ctl_fail(CTL_ERROR,
                 "this machine does not share %s: first run 'keelfs share %s'",
                 a->words[0], a->words[0]);
    }
    ctl_warn_ignored(a, flag, "directory," SETTINGS_FLAGS);
    if (args_bool(a, "pause")) {
        requests_pause(&s);
    } else if (args_bool(a, "diff")) {
        requests_show_diff(&s);
    } else {
        requests_resolve(
            &s, args_bool(a, "reset") ? REQUEST_RESET : REQUEST_PUBLISH,
            args_bool(a, "yes"));
    }
}

/* Returns the flag that says what to do with an existing share, or NULL. */
static const char *find_action(const struct args *a)
{
    static const char *const flags[] = {"pause", "diff", "reset", "publish",
                                        "stop"};
    const char *found = NULL;
    for (size_t i = 0; i < count_of(flags); i++) {
        if (args_bool(a, flags[i]) && found != NULL) {
            ctl_fail(CTL_BAD_ARGS, "give only one of --pause, --diff, --reset, "
                                   "--publish and --stop");
        }
        found = args_bool(a, flags[i]) ? flags[i] : found;
    }
    return found;
}

static void parse_name(const struct args *a, struct buf *ret)
{
    const char *word = a->words[0];
    if (word[0] == '/' && !share_name_of_path(word, ret)) {
        ctl_fail(CTL_BAD_ARGS,
                 "cannot share %s: give a path below /, without '.' or '..', "
                 "and short enough for a unit's name",
                 word);
    }
    if (word[0] != '/' && !unit_parse_name(word, ret)) {
        ctl_fail(CTL_BAD_ARGS,
                 "'%s' is not the name of a service or package: a path must "
                 "begin with /",
                 word);
    }
    const bool is_path = share_name_is_path(buf_text(ret));
    if (!is_path && args_given(a, "reload")) {
        ctl_fail(CTL_BAD_ARGS, "--reload is for a path, because systemd "
                               "reloads a service: see --restart");
    }
    if (is_path && (args_given(a, "restart") || args_given(a, "own-writes"))) {
        ctl_fail(CTL_BAD_ARGS, "--restart and --own-writes need a service: for "
                               "a path, give --reload COMMAND");
    }
}

int ctl_share(const struct args *a)
{
    scoped_buf name = {0};
    bool has_flag = false;
    for (const struct ctl_flag *f = ctl_share_flags; f->name != NULL; f++) {
        has_flag |= args_given(a, f->name);
    }
    if (a->words_count > 1 || (a->words_count == 0 && has_flag)) {
        ctl_fail(CTL_BAD_ARGS, "name one service, as in 'keelfs share nginx'");
    }
    if (!file_exists("/run/systemd", "system")) {
        ctl_fail(
            CTL_ERROR,
            "sharing needs systemd, which does not run here: keep the files on "
            "the mount instead, and link to them");
    }
    if (a->words_count == 0) {
        existing_list();
        rebuild_print();
        return 0;
    }
    parse_name(a, &name);
    if (geteuid() != 0) {
        ctl_fail(CTL_ERROR, "only root can share a service: use sudo");
    }
    const char *action = find_action(a);
    (void)signal(SIGIO, SIG_IGN); /* see side.c */
    if (args_bool(a, "stop")) {
        ctl_warn_ignored(a, "stop", SETTINGS_FLAGS);
        stop_share(a, buf_text(&name));
    } else if (action != NULL) {
        resolve(a, buf_text(&name), action);
    } else {
        /* Each path can be lost to another machine only once. */
        for (size_t lost = 0;
             !share(a, buf_text(&name), lost < SHARE_ROOTS_MAX); lost++) {
            ctl_note("Another machine has just shared these files, so this one "
                     "joins it.");
            machine_sleep_ms(1000);
        }
    }
    return 0;
}
