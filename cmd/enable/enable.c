/* `keelfs enable` and `keelfs disable`. */

#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "admin/deploy/leaders.h"
#include "cmd/common/child.h"
#include "cmd/ctl/message.h"
#include "cmd/enable/commands.h"
#include "cmd/enable/readiness.h"
#include "cmd/local/daemon_units.h"
#include "cmd/local/install.h"
#include "cmd/local/service_search.h"
#include "cmd/local/units.h"
#include "lib/base/clock.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

#define SAVED_SIZE_MAX ((size_t)256 << 20)

struct saved_file {
    char path[PATH_MAX]; /* "" if there is nothing to restore */
    mode_t mode;         /* 0 if the file did not exist */
    struct buf contents;
};

/* The machine before the command. */
struct earlier {
    bool was_enabled;
    const struct unit *unit, *service;
    struct units related; /* the service, and what starts or stops with it */
    struct saved_file settings;
    struct saved_file output; /* an election's guard, or the rendered file */
    const char *reload;       /* of the rendered file, or "" */
    const char *lock;         /* of the election, as this command sets it */
};

/* Shows no error, because the key may not exist. */
static bool delete_key(const char *key)
{
    const char *const words[] = {child_self(), "del", "--", key, NULL};
    return child_run(&(struct child){
               .words = words, .output = CHILD_NULL, .error = CHILD_NULL}) == 0;
}

static bool is_up(const struct unit *unit)
{
    const enum unit_state state = unit_state_of(unit);
    return state != UNIT_STOPPED && state != UNIT_FAILED;
}

static const struct unit *must_read(struct instance *i, const char *name)
{
    const struct unit *unit = unit_read_one(&i->arena, name);
    if (unit == NULL) {
        ctl_fail(CTL_ERROR, "cannot ask systemd about %s", name);
    }
    return unit;
}

static void check_machine(const struct instance *i)
{
    if (!i->machine.has_systemd) {
        ctl_fail(CTL_ERROR, "systemd does not run here: use 'keelfs lock "
                            "--fence', 'keelfs register' or 'keelfs render'");
    }
    if (geteuid() != 0) {
        ctl_fail(CTL_ERROR, "only root can change %s: use sudo", i->unit);
    }
}

/* --- saving and restoring --- */

/* Other users may be able to replace a rendered file by a link or a FIFO. */
static void save_file(struct saved_file *f, const char *path)
{
    struct stat file;
    int fd;
    const enum status st =
        safe_path_open(path, O_RDONLY | O_NONBLOCK, 0, &fd, NULL);
    if (st == ST_NOT_FOUND) {
        (void)snprintf(f->path, sizeof f->path, "%s", path);
    } else if (st == ST_OK) {
        if (fstat(fd, &file) == 0 && S_ISREG(file.st_mode) &&
            file_read_rest(fd, &f->contents, SAVED_SIZE_MAX) == 0 &&
            f->contents.size <= SAVED_SIZE_MAX && safe_path_of(fd, f->path)) {
            f->mode = file.st_mode;
        }
        (void)close(fd);
    }
}

static bool restore_file(const struct saved_file *f)
{
    struct fault why;
    struct stat file;
    if (f->mode == 0) {
        return lstat(f->path, &file) != 0 || !S_ISREG(file.st_mode) ||
               unlink(f->path) == 0;
    }
    if (file_update("", f->path + 1, f->mode & 0777, buf_bytes(&f->contents),
                    &why) != ST_OK) {
        ctl_warn("%s", why.text);
        return false;
    }
    return true;
}

/* The service may have loaded the rendered file, or have failed on it. */
static bool restore_output(const struct earlier *e)
{
    const char *const words[] = {"timeout", "60",      "/bin/sh",
                                 "-c",      e->reload, NULL};
    struct saved_file now = {0};
    save_file(&now, e->output.path);
    const bool has_changed =
        !bytes_equal(buf_bytes(&now.contents), buf_bytes(&e->output.contents));
    buf_fini(&now.contents);
    if (!restore_file(&e->output)) {
        return false;
    }
    if (has_changed && e->reload[0] != '\0' &&
        child_run(&(struct child){.words = words, .input = CHILD_NULL}) != 0) {
        ctl_warn("--reload also fails with the earlier file: check that the "
                 "service runs");
    }
    return true;
}

/* Nothing is guessed, because the name is also that of an election's lock. */
[[noreturn]] static void refuse_service(struct instance *i)
{
    scoped_buf text = {0};
    struct units found;
    struct fault why;
    ctl_check(search_units(&i->arena, i->name, &found, &why), &why);
    for (size_t n = 0; n < found.count; n++) {
        buf_printf(&text, "%s%s", n > 0 ? " or " : "", found.all[n].id);
    }
    if (found.count > 0) {
        ctl_fail(CTL_ERROR, "%s is missing or masked: did you mean %s?",
                 i->service, buf_text(&text));
    }
    search_explain(i->name, &text);
    ctl_fail(CTL_ERROR, "%s", buf_text(&text));
}

/* Each name of a service has its own lock, and would have its own leader. */
static void check_aliases(struct instance *i, const struct unit *service)
{
    registry_each (name, &service->names) {
        if (strcmp(name, i->service) != 0 &&
            file_exists("/etc/systemd/system/multi-user.target.wants",
                        instance_text(i, "keelfs-leader@%s", name))) {
            ctl_fail(CTL_ERROR,
                     "this service is already elected as %s: use that name",
                     name);
        }
    }
    if (strcmp(service->id, i->service) != 0) {
        ctl_note(
            "Note: %s is an alias of %s. Elect it as '%s' on every machine, "
            "because the name selects the lock.",
            i->service, service->id, i->name);
    }
}

static void save_service(struct instance *i, struct earlier *e)
{
    scoped_buf names = {0};
    e->service = must_read(i, i->service);
    if (e->service->load != LOAD_LOADED) {
        refuse_service(i);
    }
    daemons_add(&names, e->service);
    buf_append(&names, buf_bytes(&e->service->triggered_by));
    buf_append(&names, buf_bytes(&e->service->required_by));
    buf_append(&names, buf_bytes(&e->service->bound_by));
    buf_append(&names, buf_bytes(&e->service->consists_of));
    if (!units_read(&i->arena, &names, &e->related)) {
        ctl_fail(CTL_ERROR, "cannot ask systemd about %s", i->service);
    }
    if (i->kind == KIND_ELECTION) {
        check_aliases(i, e->service);
        save_file(&e->output,
                  instance_text(i, LEADERS_GUARD_DIR "/%s.d/" LEADERS_GUARD,
                                e->service->id));
    }
}

static bool restore_related(struct instance *i, const struct earlier *e)
{
    bool is_restored = true;
    for (size_t n = 0; n < e->related.count; n++) {
        const char *id = e->related.all[n].id;
        const bool was_up = is_up(&e->related.all[n]);
        const struct unit *now = unit_read_one(&i->arena, id);
        if (now == NULL ||
            unit_state_of(now) != unit_state_of(&e->related.all[n])) {
            (void)systemctl_silently("reset-failed", id);
            is_restored &= systemctl(was_up ? "start" : "stop", NULL, id);
        }
    }
    return is_restored;
}

static bool restore(struct instance *i, const struct earlier *e)
{
    bool is_restored = e->was_enabled || systemctl("disable", NULL, i->unit);
    is_restored &= systemctl("stop", NULL, i->unit);
    is_restored &= restore_file(&e->settings);
    is_restored &= restore_output(e);
    if (e->settings.mode != 0) {
        (void)chmod(e->settings.path, e->settings.mode & 0777);
    }
    (void)rmdir(i->dir); /* fails unless it is empty */
    is_restored &= systemctl("daemon-reload", NULL, NULL);
    (void)systemctl_silently("reset-failed", i->unit);
    is_restored &= is_up(e->unit) ? systemctl("start", NULL, i->unit)
                                  : restore_related(i, e);
    if (i->kind == KIND_ELECTION) {
        /* Otherwise `keelfs status` warns everywhere until the key expires. */
        (void)delete_key(instance_text(i, "%s" LEADERS_FAILURE "%s", e->lock,
                                       machine_own_name(&i->arena)));
    }
    return is_restored;
}

/* --- enable --- */

/* Copies the lines that begin with `start` from the unit's log. The log of a
 * failure includes that of the service. */
static void print_log(const struct instance *i, const char *since,
                      const char *start)
{
    const char *service =
        start[0] == '\0' && i->service != NULL ? i->service : i->unit;
    const char *const words[] = {"journalctl", "-qn20", "-ocat", since, "-u",
                                 i->unit,      "-u",    service, NULL};
    scoped_buf log = {0};
    (void)child_capture(words, &log);
    char *rest = (char *)(uintptr_t)buf_text(&log);
    for (const char *line; (line = strsep(&rest, "\n")) != NULL;) {
        if (line[0] != '\0' && strncmp(line, start, strlen(start)) == 0) {
            ctl_note("%s%s", start[0] == '\0' ? "  " : "", line);
        }
    }
}

/* `systemctl disable` would also remove aliases, and disable a timer or socket.
 * Returns whether there was a link. */
static bool remove_boot_links(struct instance *i, const char *service)
{
    char pattern[PATH_MAX], link[PATH_MAX];
    glob_t dirs = {0};
    bool is_found = false;
    (void)glob(path_join(i->machine.root, "etc/systemd/system/*.target.wants",
                         pattern),
               0, NULL, &dirs);
    for (size_t n = 0; n < dirs.gl_pathc; n++) {
        if (unlink(path_join(dirs.gl_pathv[n], service, link)) == 0) {
            (void)printf("Removed %s, so that only the election starts the "
                         "service.\n",
                         link);
            is_found = true;
        }
    }
    globfree(&dirs);
    return is_found;
}

/* A file that others may read must not get a password. */
static void write_settings(const struct instance *i, const struct args *a,
                           const struct buf *text)
{
    char path[PATH_MAX];
    struct fault why;
    machine_make_directory(i->dir, 0755);
    if (args_given(a, "user") || args_given(a, "password") ||
        args_given(a, "auth-jwt-token")) {
        (void)chmod(path_join(i->dir, i->file, path), 0600);
    }
    ctl_check(file_update(i->dir, i->file, 0600, buf_bytes(text), &why), &why);
}

static bool start(const struct instance *i, int64_t timeout_ms,
                  struct fault *ret)
{
    (void)systemctl_silently("reset-failed", i->unit); /* resets NRestarts */
    return systemctl("restart", "--no-block", i->unit) &&
           readiness_await(i, READINESS_STARTED, timeout_ms, ret);
}

int ctl_enable(const struct args *a)
{
    static struct instance i;
    static struct earlier e;
    scoped_buf text = {0}, settings = {0};
    struct fault outcome = {.text = "systemctl has failed"};
    instance_open(&i, a);
    check_machine(&i);
    save_file(&e.settings, instance_text(&i, "%s/%s", i.dir, i.file));
    if (e.settings.path[0] == '\0') {
        ctl_fail(CTL_ERROR, "cannot read '%s/%s' as a regular file of root's",
                 i.dir, i.file);
    }
    buf_append(&text, buf_bytes(&e.settings.contents));
    const bool differs = instance_change_settings(&i, a, &text, &settings);
    e.reload = fields_get(&settings, "RELOAD");
    e.lock = fields_has(&settings, "LOCK", "")
                 ? instance_text(&i, LEADERS_ROOT "%s", i.name)
                 : fields_get(&settings, "LOCK");
    if (i.service != NULL) {
        save_service(&i, &e);
    } else {
        save_file(&e.output, fields_get(&settings, "TO"));
    }
    install_if_missing(&i.machine, i.unit);
    e.unit = must_read(&i, i.unit);
    e.was_enabled = systemctl_silently("is-enabled", i.unit);

    const bool starts = differs || !is_up(e.unit);
    const int64_t timeout_ms = args_ms(a, "timeout");
    const struct timespec now = clock_after(CLOCK_REALTIME, 0);
    const char *since = instance_text(
        &i, "--since=@%lld.%06ld", (long long)now.tv_sec, now.tv_nsec / 1000);
    readiness_defer_signals();
    if (!starts &&
        !readiness_await(&i, READINESS_UNTOUCHED, timeout_ms, &outcome)) {
        ctl_fail(CTL_ERROR,
                 "%s does not work: %s. Nothing was changed; see 'journalctl "
                 "-u %s'",
                 i.unit, outcome.text, i.unit);
    }
    if (differs) {
        write_settings(&i, a, &text);
    }
    if (!(e.was_enabled || systemctl("enable", NULL, i.unit)) ||
        (starts && !start(&i, timeout_ms, &outcome))) {
        print_log(&i, since, "");
        ctl_fail(CTL_ERROR, "%s does not work: %s. %s", i.unit, outcome.text,
                 restore(&i, &e)
                     ? "The machine is as it was before"
                     : "The machine could not be restored completely");
    }
    print_log(&i, since, "Warning: ");
    const bool had_link =
        i.kind == KIND_ELECTION && remove_boot_links(&i, e.service->id);
    const bool has_changed = differs || had_link || !e.was_enabled ||
                             (starts && is_up(must_read(&i, i.unit)));
    (void)printf("%s is %senabled: %s.\n", i.title,
                 has_changed ? "" : "already ", outcome.text);
    return 0;
}

/* --- disable --- */

int ctl_disable(const struct args *a)
{
    static struct instance i;
    instance_open(&i, a);
    ctl_expect_arguments(a, 2, "usage: keelfs disable KIND NAME");
    check_machine(&i);
    const bool is_enabled = systemctl_silently("is-enabled", i.unit);
    const struct unit *unit = must_read(&i, i.unit);
    if (!is_enabled && unit->active == SYSTEMD_INACTIVE &&
        !file_exists(i.dir, i.file)) {
        (void)printf("%s is already disabled.\n", i.title);
        return 0;
    }
    if (unit->load != LOAD_NOT_FOUND &&
        !systemctl("disable", "--now", i.unit)) {
        ctl_fail(CTL_ERROR, "cannot stop %s: see 'systemctl status %s'", i.unit,
                 i.unit);
    }
    (void)systemctl_silently("reset-failed", i.unit);
    machine_delete(i.dir, i.file);
    (void)rmdir(i.dir); /* fails unless it is empty */
    (void)printf("%s is disabled.\n", i.title);
    if (i.kind == KIND_ELECTION) {
        ctl_note("Note: %s can now be started beside its leader, also by a "
                 "timer or socket. If no machine elects it any more: systemctl "
                 "enable --now %s",
                 i.service, i.service);
    }
    return 0;
}
