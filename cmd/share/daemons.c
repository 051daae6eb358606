#include "cmd/share/daemons.h"

#include <glob.h>
#include <libgen.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/ctl/message.h"
#include "lib/base/file.h"
#include "lib/base/text.h"
#include "lib/pki/fields.h"
#include "lib/pki/records.h"

/* `systemctl revert` leaves this directory alone. */
#define DROP_INS "/etc/systemd/system.attached"
#define SUFFIX   ".service"

/* --- their state --- */

/* The unit of an init script stays active when its last process has ended. */
static bool has_no_process(const struct unit *unit)
{
    return unit->active == SYSTEMD_INACTIVE || unit->sub == SUB_EXITED;
}

static bool has_recorded_run(const struct buf *state, const struct unit *unit)
{
    return !fields_has(state, unit->id, "") &&
           fields_number(state, unit->id) == unit->inactive_exit_us;
}

enum daemon_state daemon_state_of(const struct unit *unit,
                                  const struct buf *state)
{
    const enum unit_state own = unit_state_of(unit);
    const bool is_recorded = has_recorded_run(state, unit);
    if (own == UNIT_FAILED || own == UNIT_RESTARTING) {
        return is_recorded || !unit_is_job(unit) ? DAEMON_DOWN : DAEMON_OFF;
    }
    if (unit->has_job || own == UNIT_STARTING ||
        unit->active == SYSTEMD_RELOADING ||
        unit->active == SYSTEMD_DEACTIVATING) {
        return DAEMON_CHANGING;
    }
    if (is_recorded && has_no_process(unit)) {
        return DAEMON_DOWN;
    }
    return own == UNIT_RUNNING ? DAEMON_RUNNING : DAEMON_OFF;
}

void daemon_record_end(const struct unit *before, const struct unit *unit,
                       struct buf *state)
{
    if (unit->type == UNIT_TYPE_ONESHOT || unit->has_job) {
        return;
    }
    const bool has_lost_its_processes =
        unit->sub == SUB_EXITED &&
        (before->sub != SUB_EXITED || has_recorded_run(state, before));
    /* Only a request leaves a unit inactive after an error, or despite
     * Restart=always. One that starts on demand may exit when it is idle. */
    const bool may_have_given_up =
        unit->active == SYSTEMD_INACTIVE && unit->has_succeeded &&
        !unit->restarts_always && unit->triggered_by.size == 0 &&
        unit->type != UNIT_TYPE_DBUS;
    /* A daemon that a timer starts would otherwise pass for a job. */
    const bool has_ended =
        unit_is_job(unit) ? unit_state_of(unit) == UNIT_FAILED
                          : may_have_given_up && unit_has_ended_by_itself(unit);
    if (has_lost_its_processes || has_ended) {
        fields_set_number(state, unit->id, unit->inactive_exit_us);
    }
}

/* --- their order at a boot and a shutdown --- */

/* An instance's template gets the drop-in, so that later instances have it. */
static const char *drop_in_dir(const char *id, struct buf *ret)
{
    const char *at = strchr(id, '@');
    buf_printf(ret, DROP_INS "/%.*s%s.d",
               at != NULL ? (int)(at + 1 - id) : (int)strlen(id), id,
               at != NULL ? SUFFIX : "");
    return buf_text(ret);
}

bool daemons_order(const struct share_settings *s)
{
    scoped_arena arena = {0};
    struct units daemons;
    scoped_buf own = {0}, file = {0}, text = {0};
    bool has_changed = false;
    buf_printf(&own, "%s" SUFFIX, s->name);
    buf_printf(&file, "keelfs-share@%s.conf", s->name);
    buf_printf(&text, "[Unit]\nAfter=%s\n", s->share);
    (void)daemons_read(&arena, s->units, &daemons);
    for (size_t i = 0; i < daemons.count; i++) {
        const char *id = daemons.all[i].id;
        char path[PATH_MAX];
        scoped_buf dir = {0};
        struct fault why;
        if (strcmp(id, buf_text(&own)) == 0 ||
            file_exists(drop_in_dir(id, &dir), buf_text(&file))) {
            continue;
        }
        (void)path_join(buf_text(&dir), buf_text(&file), path);
        if (file_make_parents(path, 0755, &why) != ST_OK ||
            file_replace(path, buf_bytes(&text), 0644, FILE_SHARED, &why) !=
                ST_OK) {
            ctl_warn("%s, so %s may start on its local files at a boot",
                     why.text, id);
        } else {
            has_changed = true;
        }
    }
    return has_changed;
}

/* The unit file cannot say so, because that would be a cycle for an
 * early service. The transient unit ends with this one. */
void daemons_order_stop(const struct share_settings *s)
{
    scoped_arena arena = {0};
    scoped_buf unit = {0}, about = {0}, binds = {0}, before = {0};
    struct units daemons;
    (void)daemons_read(&arena, s->units, &daemons);
    buf_printf(&unit, "--unit=keelfs-order@%s.service", s->name);
    buf_printf(&about,
               "--description=keelfs, the order of %s.service at a shutdown",
               s->name);
    buf_puts(&binds, "-pBindsTo=");
    unit_put_dependency(&binds, s->share);
    buf_puts(&before, "-pBefore=");
    unit_put_dependency(&before, s->name);
    buf_puts(&before, ".service");
    for (size_t i = 0; i < daemons.count; i++) {
        buf_append_byte(&before, ' ');
        unit_put_dependency(&before, daemons.all[i].id);
    }
    const char *const words[] = {"systemd-run",
                                 "-q",
                                 "--no-block",
                                 "--collect",
                                 "--remain-after-exit",
                                 buf_text(&unit),
                                 buf_text(&about),
                                 buf_text(&binds),
                                 buf_text(&before),
                                 "-pAfter=keelfs.service keelfs-mount.service",
                                 "true",
                                 NULL};
    (void)child_run(&(struct child){.words = words});
}

void daemons_unorder(const char *name)
{
    scoped_buf pattern = {0};
    glob_t found = {0};
    buf_printf(&pattern, DROP_INS "/*.d/keelfs-share@%s.conf", name);
    (void)glob(buf_text(&pattern), GLOB_NOESCAPE, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        (void)unlink(found.gl_pathv[i]);
        (void)rmdir(dirname(found.gl_pathv[i])); /* unless it has others */
    }
    globfree(&found);
}
