/* `keelfs sharing`, which the units keelfs-share@ and keelfs-reload@ run. */

#include <errno.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/common/job.h"
#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/local/units.h"
#include "cmd/share/binding.h"
#include "cmd/share/commands.h"
#include "cmd/share/local_files.h"
#include "cmd/share/owners_monitor.h"
#include "cmd/share/state.h"
#include "cmd/share/trial.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

#define BOUND_NS         (2 * SECOND_NS) /* between looks at the binding */
#define RETRY_MS_AWAITED 5000

struct sharing {
    struct arena arena;
    struct runner runner;
    struct trial trial;
    const char *given_directory;
    /* keelfs may be waiting for such a service. So it starts with its local
     * files, and is reloaded later. */
    bool is_early;
    bool has_started;
    bool has_warned; /* that the binding cannot be recorded */
    struct owners_monitor owners;
};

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

/* --- the daemons --- */

static bool is_active(const struct unit *unit)
{
    return unit->active == SYSTEMD_ACTIVE;
}

static bool starts_early(const struct unit *unit)
{
    return unit->starts_early;
}

/* The job of an active unit is a reload. */
static bool waits_to_start(const struct unit *unit)
{
    return unit->has_job && !is_active(unit) &&
           unit->active != SYSTEMD_RELOADING;
}

static bool any_daemon(const struct share_settings *s,
                       bool (*test)(const struct unit *unit))
{
    scoped_arena arena = {0};
    struct units daemons;
    bool has = false;
    (void)daemons_read(&arena, s->units, &daemons);
    for (size_t i = 0; i < daemons.count; i++) {
        has |= test(&daemons.all[i]);
    }
    return has;
}

/* --- binding --- */

static enum status seed(const struct share_settings *s, struct fault *reterr)
{
    enum status st = binding_unbind(s->directory, reterr);
    if (st == ST_OK) {
        st = binding_seed(s, OWNERS_NUMBERS, reterr);
    }
    if (st == ST_OK) {
        ctl_note("copied %s to %s", s->directory, s->source);
    }
    return st == ST_EXISTS ? ST_OK : st;
}

static enum status await_source(struct sharing *g, struct fault *reterr)
{
    const struct share_settings *s = &g->runner.settings;
    for (bool has_explained = g->has_started;; machine_sleep_ms(1000)) {
        enum source_state source;
        enum status st = binding_find_source(s, &source, reterr);
        if (st == ST_OK && source == SOURCE_MISSING && !g->has_started &&
            !binding_is_recorded(s) && (st = seed(s, reterr)) == ST_OK) {
            st = binding_find_source(s, &source, reterr);
        }
        /* What has replaced the source of a running share may go again. */
        if (st == ST_OK ? source == SOURCE_PRESENT
                        : !g->has_started || st == ST_DENIED) {
            return st;
        }
        if (source == SOURCE_MISSING && !has_explained) {
            has_explained = true;
            ctl_warn("%s is missing: bring it back with 'keelfs undo %s', or "
                     "copy this machine's old local files there with "
                     "'systemctl reenable %s && systemctl restart %s'",
                     s->source, s->source, s->share, s->share);
        }
        runner_notify(g->is_early, SHARE_WAITING "%s", s->source);
    }
}

static enum status bind_anew(const struct share_settings *s,
                             struct fault *reterr)
{
    const enum status st = binding_unbind(s->directory, reterr);
    return st == ST_OK ? binding_bind(s, reterr) : st;
}

static enum status open_watcher(struct runner *s, struct fault *reterr)
{
    const int error =
        watcher_open(&s->watcher, &s->files, s->settings.directory);
    return error == 0 ? ST_OK
                      : fault_sys(reterr, error,
                                  "cannot watch %s (see "
                                  "fs.inotify.max_user_instances)",
                                  s->settings.directory);
}

/* A daemon may have files of the earlier mount open, so it is reloaded. */
static enum status bind_again(struct sharing *g, struct fault *reterr)
{
    struct runner *s = &g->runner;
    enum status st = await_source(g, reterr);
    if (st == ST_OK && !binding_is_bound(&s->settings)) {
        st = bind_anew(&s->settings, reterr);
        st = st == ST_OK ? open_watcher(s, reterr) : st;
        inventory_distrust(&s->files);
        s->forced = s->forced > FILE_TOUCHED ? s->forced : FILE_TOUCHED;
    }
    if (st == ST_OK) {
        inventory_expire(&s->files, ""); /* events may have been missed */
        (void)runner_scan(s, SCAN_CONTENTS);
        runner_announce(s);
    }
    return st;
}

/* A running share can be enabled, or enabled again. */
static void record_binding(struct sharing *g)
{
    const struct share_settings *s = &g->runner.settings;
    struct fault why;
    if (!g->has_warned && !binding_is_recorded(s) &&
        binding_record(s, &why) != ST_OK) {
        g->has_warned = true;
        ctl_warn("%s, so a later start copies the local files if %s is missing",
                 why.text, s->source);
    }
}

/* --- the unit's start --- */

/* The service need not wait until the files have been read. */
static enum status start(struct sharing *g, struct fault *reterr)
{
    struct runner *s = &g->runner;
    char directory[PATH_MAX];
    enum status st = binding_resolve(g->given_directory, directory, reterr);
    if (st != ST_OK) {
        return st;
    }
    s->settings.directory = arena_text(&g->arena, bytes_of(directory));
    if (path_is_within(s->settings.mount, directory) &&
        s->settings.mount[0] != '\0') {
        return fault_set(reterr, ST_INVALID,
                         "%s has the mount point: correct DIRECTORY",
                         directory);
    }
    st = await_source(g, reterr);
    /* The local files show which accounts the service needs. */
    owners_record_fini(&g->owners.local);
    local_files_record_owners(directory, &g->owners.local);
    /* The directory may be a link to the source itself. */
    if (st == ST_OK && !binding_is_bound(&s->settings)) {
        st = bind_anew(&s->settings, reterr);
    }
    st = st == ST_OK ? open_watcher(s, reterr) : st;
    if (st != ST_OK) {
        return st;
    }
    record_binding(g);
    while (!runner_scan(s, SCAN_NAMES)) {
        machine_sleep_ms(1000);
        if (!binding_is_bound(&s->settings)) {
            return fault_set(reterr, ST_IO, "%s is no longer bound", directory);
        }
    }
    return ST_OK;
}

/* systemd would let a service that waits for this unit start on its local files
 * if the unit failed. Requires= is no remedy, because the service would then
 * stop whenever this unit does. */
static void start_or_exit(struct sharing *g)
{
    const struct share_settings *s = &g->runner.settings;
    struct fault why;
    while (start(g, &why) != ST_OK) {
        ctl_error("%s", why.text);
        if (g->is_early || !any_daemon(s, waits_to_start)) {
            runner_notify(false, "%s", why.text);
            exit(CTL_ERROR);
        }
        ctl_error("%s.service waits until %s is shared; to start it on its "
                  "local files, stop %s",
                  s->name, g->given_directory, s->share);
        runner_notify(false, "%s.service waits: %s", s->name, why.text);
        machine_sleep_ms(RETRY_MS_AWAITED);
    }
    g->has_started = true;
}

/* Whether `keelfs share` vouches that the service has these files. */
static bool is_loaded(const struct runner *s)
{
    scoped_buf since = {0};
    bool is_current =
        file_read(s->run_dir, SHARE_IS_LOADED, &since, NULL) == ST_OK;
    const time_t since_s = strtoll(buf_text(&since), NULL, 10);
    (void)!file_delete(s->run_dir, SHARE_IS_LOADED, NULL);
    inventory_each (f, &s->files) {
        /* A verdict changes the ctime of the top directory. */
        const time_t changed_s =
            f->path[0] != '\0' ? f->stat.st_ctime : f->stat.st_mtime;
        is_current &= since_s == 0 || changed_s < since_s;
    }
    return is_current;
}

/* Changes were not watched until now, so a running service is reloaded. So is
 * one whose failure other machines are waiting on. */
static enum file_change first_change(const struct sharing *g)
{
    scoped_arena arena = {0};
    const struct runner *s = &g->runner;
    char own[VERDICT_NAME_SIZE];
    struct verdict last;
    uint64_t cluster;
    if (is_loaded(s)) {
        return FILE_UNCHANGED;
    }
    if (any_daemon(&s->settings, is_active)) {
        /* At a boot without a quorum, it cannot wait for a verdict. */
        const bool is_alone =
            g->is_early &&
            verdict_cluster(s->settings.directory, &cluster) == ESTALE;
        return is_alone ? FILE_TOUCHED : FILE_CHANGED;
    }
    verdict_name(machine_own_name(&arena), own);
    const bool is_awaited = s->settings.has_trial &&
                            verdict_read(s->settings.directory, &last) == 0 &&
                            outcome_is_bad(last.outcome) &&
                            strcmp(last.machine, own) == 0;
    return is_awaited ? FILE_CHANGED : FILE_UNCHANGED;
}

static void open_runner(struct sharing *g, const char *name)
{
    struct runner *s = &g->runner;
    scoped_buf dir = {0}, earlier = {0};
    const char *given = getenv("RUNTIME_DIRECTORY");
    buf_printf(&dir, SHARE_RUN_DIR "/%s", name);
    s->run_dir = given != NULL ? given : arena_text(&g->arena, buf_bytes(&dir));
    s->settings = read_settings(&g->arena, name);
    names_split(s->settings.ignore, &s->files.ignore);
    s->files.has_trial = s->settings.has_trial;
    /* A restart keeps the record of the daemons that a change has ended. */
    share_state_read("", name, SHARE_STATE, &earlier);
    registry_each (field, &earlier) {
        if (fnmatch("+([!=]).service=*", field, FNM_EXTMATCH) == 0) {
            buf_append(&s->state, (struct bytes){(const uint8_t *)field,
                                                 strlen(field) + 1});
        }
    }
    fields_set(&s->state, "units", s->settings.units);
    fields_set(&s->state, "restart", s->settings.restarts ? "yes" : "");
    fields_set(&s->state, "owners", s->settings.owners);
    fields_set(&s->details, "ignore", s->settings.ignore);
    g->trial.runner = s;
    g->given_directory = s->settings.directory;
    g->is_early = any_daemon(&s->settings, starts_early);
}

static _Noreturn void run(const char *name)
{
    static struct sharing sharing;
    struct sharing *g = &sharing;
    struct runner *s = &g->runner;
    struct fault why;
    open_runner(g, name);
    start_or_exit(g);
    inventory_accept(&s->files);
    s->forced = first_change(g);
    fields_set(&s->state, "directory", s->settings.directory);
    if (!g->is_early) {
        daemons_order_stop(&s->settings);
    }
    if (daemons_order(&s->settings)) {
        (void)systemctl("daemon-reload", NULL, NULL);
    }
    runner_publish(s);
    runner_announce(s);
    (void)runner_scan(s, SCAN_CONTENTS);
    g->trial.loaded_digest =
        s->forced == FILE_UNCHANGED ? s->summary.digest : 0;
    for (int64_t look_ns = 0;;) {
        if (job_now_ns() >= look_ns) {
            if (!binding_is_bound(&s->settings) ||
                watcher_has_lost_top(&s->watcher)) {
                ctl_check(bind_again(g, &why), &why);
            }
            record_binding(g);
            look_ns = job_now_ns() + BOUND_NS;
        }
        runner_read_rest(s);
        const int64_t until_ns = trial_step(&g->trial);
        owners_monitor_step(&g->owners, s);
        runner_publish(s);
        runner_wait(s, until_ns < look_ns ? until_ns : look_ns);
    }
}

static int stop(const char *name)
{
    scoped_arena arena = {0};
    scoped_buf state = {0};
    char directory[PATH_MAX];
    struct fault why;
    const struct share_settings s = read_settings(&arena, name);
    share_state_read("", name, SHARE_STATE, &state);
    const char *bound = fields_get(&state, "directory");
    if (bound[0] == '\0') {
        ctl_check(binding_resolve(s.directory, directory, &why), &why);
        bound = directory;
    }
    ctl_check(binding_unbind(bound, &why), &why);
    if (name[0] != '\0' && !binding_is_enabled(&s)) {
        daemons_unorder(name);
    } else if (name[0] != '\0') {
        (void)daemons_order(&s);
    }
    return 0;
}

int ctl_sharing(const struct args *a)
{
    const char *verb = a->words_count == 2 ? a->words[0] : "";
    if (strcmp(verb, "start") == 0) {
        run(a->words[1]);
    }
    if (strcmp(verb, "stop") == 0) {
        return stop(a->words[1]);
    }
    if (strcmp(verb, "reload") != 0) {
        ctl_fail(CTL_BAD_ARGS, "only keelfs's units run 'keelfs sharing': did "
                               "you mean 'keelfs share'?");
    }
    return reload_daemons(a->words[1]);
}
