/* `keelfs sharing`, which a share's units and dpkg's hooks run. */

#include <fnmatch.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/share/commands.h"
#include "cmd/share/conversion.h"
#include "cmd/share/existing.h"
#include "cmd/share/follower.h"
#include "cmd/share/packages.h"
#include "cmd/share/roots.h"
#include "cmd/share/state.h"
#include "lib/base/dir.h"
#include "lib/base/text.h"

#define RETRY_MS_CONVERSION 2000

static struct share_settings read_settings(struct arena *arena,
                                           const char *name)
{
    scoped_buf variables = {0};
    for (char **v = environ; *v != NULL; v++) {
        buf_append(&variables,
                   (struct bytes){(const uint8_t *)*v, strlen(*v) + 1});
    }
    return share_settings_of(arena, name, &variables);
}

static void take_back(const char *name)
{
    struct records records;
    struct fault why;
    records_init(&records, name);
    if (journal_take_back(&records, &why) != ST_OK) {
        ctl_warn("%s", why.text);
    }
}

static bool is_leaving(const struct share_settings *s)
{
    char path[PATH_MAX];
    return access(share_departure(s->name, path), F_OK) == 0;
}

/* --- a bound share --- */

static bool has_loaded_all(const char *name)
{
    scoped_buf state = {0};
    share_state_read("", name, SHARE_STATE, &state);
    return fields_has(&state, "change", "") && fields_has(&state, "busy", "");
}

static bool any_daemon_starts_early(const struct share_settings *s)
{
    scoped_arena arena = {0};
    struct units daemons;
    bool does = false;
    (void)daemons_read(&arena, s->units, &daemons);
    for (size_t i = 0; i < daemons.count; i++) {
        does |= daemons.all[i].starts_early;
    }
    return does;
}

/* The service waits for this unit, and so does not start on outdated files.
 * keelfs may itself be waiting for an early service, which is reloaded later.
 */
static void convert_at_start(const struct share_settings *s)
{
    const bool is_early = any_daemon_starts_early(s);
    struct fault why, last = {""};
    follower_notify(is_early, SHARE_LACKING "%s", s->roots[0].source);
    while (conversion_run(s, !is_early && has_loaded_all(s->name), &why) !=
           ST_OK) {
        if (strcmp(why.text, last.text) != 0) {
            ctl_warn(
                "%s; to start %s on its files from before sharing, stop %s",
                why.text, s->units, s->share);
        }
        last = why;
        machine_sleep_ms(RETRY_MS_CONVERSION);
    }
}

/* If that fails, the next start converts it. Until then, the service must not
 * see its files from before sharing. */
static void convert_at_stop(const struct share_settings *s)
{
    struct fault why;
    if (conversion_run(s, has_loaded_all(s->name), &why) == ST_OK) {
        return;
    }
    if (share_is_enabled(s) && !is_leaving(s)) {
        ctl_warn("%s, so it stays a bind mount", why.text);
    } else {
        ctl_warn("%s, so it has its files from before sharing", why.text);
        ctl_check(conversion_unbind(s, &why), &why);
    }
}

/* --- the unit --- */

/* A restart keeps the record of the daemons that a change has ended. */
static void begin_state(struct runner *r)
{
    scoped_buf earlier = {0};
    share_state_read(share_machine_root(), r->settings.name, SHARE_STATE,
                     &earlier);
    registry_each (field, &earlier) {
        if (fnmatch("+([!=]).service=*", field, FNM_EXTMATCH) == 0) {
            buf_append(&r->state, (struct bytes){(const uint8_t *)field,
                                                 strlen(field) + 1});
        }
    }
    fields_set(&r->state, "units", r->settings.units);
    fields_set(&r->state, "owners", r->settings.owners);
    fields_set(&r->state, "restart", r->settings.restarts ? "yes" : "");
    runner_publish(r);
}

/* `systemctl start` with another name of a shared service would join its files
 * a second time. */
static enum status check_roots(const struct runner *r, struct arena *arena,
                               struct fault *reterr)
{
    struct ledger l = {0};
    const enum status st = roots_find_local(&r->settings, arena, &l, reterr);
    for (size_t i = 0;
         st == ST_OK && !records_exist(&r->records) && i < l.roots_count; i++) {
        const char *other =
            existing_overlap(arena, r->settings.name, l.roots[i].local, false);
        if (other != NULL) {
            return fault_set(reterr, ST_EXISTS,
                             "keelfs-share@%s has %s already: run 'systemctl "
                             "disable --now %s'",
                             other, l.roots[i].local, r->settings.share);
        }
    }
    return st;
}

[[noreturn]] static void start(const char *name)
{
    static struct runner runner;
    static struct arena arena;
    const struct share_settings s = read_settings(&arena, name);
    struct fault why;
    runner_init(&runner, &s);
    if (check_roots(&runner, &arena, &why) != ST_OK) {
        follower_notify(false, "%s", why.text);
        ctl_fail(CTL_ERROR, "%s", why.text);
    }
    take_back(name);
    if (conversion_is_due(&s)) {
        convert_at_start(&s);
    }
    begin_state(&runner);
    follower_run(&runner);
}

/* The other machines no longer wait for one that has left the share. */
static void withdraw(const struct share_settings *s)
{
    static struct runner runner;
    struct board *b = &runner.source.board;
    runner_init(&runner, s);
    if (records_exist(&runner.records) && runner_open(&runner, NULL) == ST_OK &&
        board_read(b) == 0) {
        (void)board_tell(b, NULL, s->name, "");
    }
}

static int stop(const char *name)
{
    scoped_arena arena = {0};
    const struct share_settings s = read_settings(&arena, name);
    take_back(name);
    if (conversion_is_bound(&s)) {
        convert_at_stop(&s);
    }
    if (is_leaving(&s) || !share_is_enabled(&s)) {
        withdraw(&s);
    }
    if (is_leaving(&s)) {
        struct records records;
        records_init(&records, name);
        records_forget(&records);
        packages_remove_hooks();
    }
    return 0;
}

/* --- all shares --- */

static int serve_all(const char *verb, const char *argument)
{
    char path[PATH_MAX];
    scoped_dir shares =
        dir_open(path_join(share_machine_root(), SHARE_RECORDS_DIR, path));
    dir_each (name, &shares) {
        if (strcmp(verb, "before-dpkg") == 0) {
            packages_before(name, (pid_t)strtol(argument, NULL, 10));
        } else if (strcmp(verb, "after-dpkg") == 0) {
            packages_after(name, (pid_t)strtol(argument, NULL, 10));
        } else {
            take_back(name);
        }
    }
    return 0;
}

int ctl_sharing(const struct args *a)
{
    const char *verb = a->words_count == 2 ? a->words[0] : "";
    (void)signal(SIGIO, SIG_IGN); /* see side.c */
    if (strcmp(verb, "start") == 0) {
        start(a->words[1]);
    }
    if (strcmp(verb, "stop") == 0) {
        return stop(a->words[1]);
    }
    if (fnmatch("@(before-dpkg|after-dpkg|recover)", verb, FNM_EXTMATCH) == 0) {
        return serve_all(verb, a->words[1]);
    }
    if (strcmp(verb, "reload") != 0) {
        ctl_fail(CTL_BAD_ARGS, "only keelfs's units run 'keelfs sharing': did "
                               "you mean 'keelfs share'?");
    }
    return reload_daemons(a->words[1]);
}
