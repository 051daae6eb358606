/* `keelfs sharing`, which a share's units and dpkg's hooks run. */

#include <fnmatch.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/share/command/existing.h"
#include "cmd/share/commands.h"
#include "cmd/share/local/journal.h"
#include "cmd/share/local/packages.h"
#include "cmd/share/local/roots.h"
#include "cmd/share/service/check.h"
#include "cmd/share/state.h"
#include "cmd/share/unit/bind_mount.h"
#include "cmd/share/unit/main_loop.h"
#include "lib/base/dir.h"
#include "lib/base/text.h"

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
    buf_fini(&l.ignore);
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
        main_loop_notify(false, "%s", why.text);
        ctl_fail(CTL_ERROR, "%s", why.text);
    }
    take_back(name);
    runner.has_old_files = bind_mount_has_left_old_files(&s);
    begin_state(&runner);
    main_loop_run(&runner);
}

/* The other machines no longer wait for one that has left the share. */
static void withdraw(const struct share_settings *s)
{
    static struct runner runner;
    struct trial_attrs *attrs = &runner.source.attrs;
    runner_init(&runner, s);
    if (records_exist(&runner.records) && runner_open(&runner, NULL) == ST_OK &&
        trial_attrs_read(attrs) == 0) {
        (void)trial_attrs_store_record(attrs, NULL, s->name, "");
    }
}

/* The ledger outlasts `keelfs leave`, for rules_note_return(). */
static int stop(const char *name)
{
    scoped_arena arena = {0};
    const struct share_settings s = read_settings(&arena, name);
    const bool has_ended = share_has_departed(name) || !share_is_enabled(&s);
    struct records records;
    struct fault why;
    records_init(&records, name);
    const bool was_installing = journal_exists(&records);
    take_back(name);
    if (was_installing) {
        (void)check_compile(&s, NULL, NULL); /* it reports a failure */
    }
    /* Otherwise the service keeps the bind mount until the next start. */
    if (has_ended && bind_mount_exists(&s)) {
        ctl_warn("%s has its files from before sharing again",
                 s.roots[0].local);
        ctl_check(bind_mount_remove(&s, &why), &why);
    }
    if (has_ended) {
        withdraw(&s);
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
