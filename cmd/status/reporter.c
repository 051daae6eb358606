#include "cmd/status/reporter.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/inotify.h>
#include <unistd.h>

#include "cmd/common/systemd.h"
#include "cmd/ctl/message.h"
#include "cmd/share/state.h"
#include "cmd/status/services.h"
#include "lib/base/text.h"
#include "lib/base/time_units.h"
#include "lib/pki/records.h"

/* A restart, a handover or a shutdown can look like a failure for a moment. */
#define CONFIRM_MS 3000
/* After a boot, units need this long to find the mount and the cluster. */
#define BOOT_MS 20000
/* The pause before a look, which also limits their rate. */
#define SETTLE_MS   500
#define POLL_MS     4000
#define WATCHDOG_MS 15000
#define NEVER       INT64_MAX

struct watch {
    struct machine machine;
    int64_t began_ms;
    int events, mount_table; /* descriptors */
    int units_watch;         /* -1 if systemd lacks that directory */
    int systemd_watch;
    struct buf suspects; /* for each failing row, the time since when */
    struct buf daemons;  /* the names of other units that the rows depend on */
    struct buf mounts;   /* the mounts' rows */
    struct buf report;
};

static int64_t now_ms(void)
{
    return loop_now_ns() / MS_NS;
}

/* --- judging --- */

/* Withholds each failure that has not lasted. Returns whether there
 * is one. */
static bool hold_back(struct watch *w, struct service_row *rows, size_t count)
{
    const int64_t at_ms = now_ms();
    const bool has_booted = at_ms - w->began_ms >= BOOT_MS;
    struct buf suspects = {0};
    bool has_held = false;
    for (struct service_row *row = rows; row < rows + count; row++) {
        const int64_t known_ms = fields_number(&w->suspects, row->unit);
        if (row->code == NULL) {
            /* An automatic restart does not end a failure until it succeeds. */
            if (strcmp(row->state, "starting") == 0) {
                fields_set_number(&suspects, row->unit, known_ms);
            }
            continue;
        }
        const int64_t since_ms = known_ms != 0 ? known_ms : at_ms;
        fields_set_number(&suspects, row->unit, since_ms);
        const bool is_booting = row->may_pass && !has_booted;
        /* An agent has waited for the failure to last. */
        const bool is_confirmed =
            at_ms - since_ms >= CONFIRM_MS ||
            (strcmp(row->kind, "agent") == 0 &&
             strcmp(row->code, SERVICE_UNHEALTHY_CODE) == 0);
        if (is_booting || !is_confirmed) {
            row->code = NULL;
            row->state = is_booting ? "starting" : SERVICE_UNCONFIRMED;
            has_held = true;
        }
    }
    buf_fini(&w->suspects);
    w->suspects = suspects;
    return has_held;
}

/* No event marks the end of these states. */
static bool needs_polling(const struct service_row *row)
{
    return row->code != NULL || strcmp(row->state, "starting") == 0 ||
           strcmp(row->state, "unknown") == 0;
}

static void watch_share(const struct watch *w, const char *name)
{
    scoped_buf dir = {0};
    buf_printf(&dir, SHARE_RUN_DIR "/%s", name);
    /* This fails for a stopped share, whose start is an event. */
    (void)inotify_add_watch(w->events, buf_text(&dir), IN_MOVED_TO);
}

/* Returns whether the report has changed. */
static bool publish(struct watch *w, const struct buf *report)
{
    struct fault why;
    const bool has_changed =
        !bytes_equal(buf_bytes(report), buf_bytes(&w->report));
    /* The file goes with this process, so a failure leaves no old report. */
    ctl_check(file_write(SERVICE_REPORT_DIR, SERVICE_REPORT_FILE, 0644,
                         buf_bytes(report), &why),
              &why);
    buf_clear(&w->report);
    buf_append(&w->report, buf_bytes(report));
    return has_changed;
}

/* Returns the time of the next look, unless an event comes first. */
static int64_t look(struct watch *w)
{
    struct overview o = {.state = CLUSTER_QUORUM};
    scoped_buf report = {0};
    buf_clear(&w->daemons);
    const bool is_read = services_look(&w->machine, &o, &w->daemons);
    bool polls = !is_read || w->units_watch < 0;
    for (size_t i = 0; i < o.services_count; i++) {
        polls |= needs_polling(&o.services[i]);
        if (strcmp(o.services[i].kind, "share") == 0) {
            watch_share(w, o.services[i].name);
        }
    }
    size_t count;
    struct service_row *rows = services_with_mounts(&w->machine, &o, &count);
    buf_clear(&w->mounts);
    service_report_write(rows, count - o.services_count, SIZE_MAX, &w->mounts);
    const bool has_held = hold_back(w, rows, count);
    if (is_read) {
        service_report_write(rows, count, SERVICE_REPORT_MAX, &report);
    }
    overview_fini(&o);
    /* A change may have brought a watch that came too late for an event. */
    const bool is_changing = publish(w, &report) || has_held;
    return is_changing ? now_ms() + SETTLE_MS
           : polls     ? now_ms() + POLL_MS
                       : NEVER;
}

/* --- waiting for events --- */

/* systemd keeps a link "invocation:UNIT" for each unit that runs, and renews
 * its directory "generator" when units are enabled or disabled. */
static bool matters(const struct watch *w, const struct inotify_event *e)
{
    const char *name = e->len > 0 ? e->name : "";
    if (e->wd == w->systemd_watch) {
        return strcmp(name, "generator") == 0;
    }
    if (e->wd != w->units_watch || e->len == 0) {
        return true;
    }
    const char *unit = strchr(name, ':') != NULL ? strchr(name, ':') + 1 : name;
    bool is_watched = bytes_starts_with(bytes_of(unit), bytes_of("keelfs"));
    registry_each (daemon, &w->daemons) {
        is_watched |= strcmp(daemon, unit) == 0;
    }
    return is_watched;
}

static bool take_events(const struct watch *w)
{
    alignas(struct inotify_event) char data[4096];
    bool is_due = false;
    for (ssize_t size; (size = read(w->events, data, sizeof data)) > 0;) {
        for (const char *at = data; at < data + size;) {
            const struct inotify_event *e = (const void *)at;
            is_due |= matters(w, e);
            at += sizeof *e + e->len;
        }
    }
    return is_due;
}

/* Containers mount all the time, and that must start no process. */
static bool mounts_have_changed(const struct watch *w)
{
    struct overview o = {0};
    scoped_buf mounts = {0};
    size_t count;
    const struct service_row *rows =
        services_with_mounts(&w->machine, &o, &count);
    service_report_write(rows, count, SIZE_MAX, &mounts);
    overview_fini(&o);
    return !bytes_equal(buf_bytes(&mounts), buf_bytes(&w->mounts));
}

static void await_change(const struct watch *w, int64_t until_ms)
{
    for (int64_t left_ms; (left_ms = until_ms - now_ms()) > 0;) {
        struct pollfd fds[] = {{.fd = w->events, .events = POLLIN},
                               {.fd = w->mount_table, .events = POLLPRI}};
        notify_alive();
        if (poll(fds, count_of(fds),
                 (int)(left_ms < WATCHDOG_MS ? left_ms : WATCHDOG_MS)) <= 0) {
            continue;
        }
        machine_sleep_ms(SETTLE_MS);
        if (take_events(w) || (fds[1].revents != 0 && mounts_have_changed(w))) {
            return;
        }
    }
}

int ctl_reporter(const struct args *a)
{
    static struct watch w;
    struct fault why;
    ctl_expect_arguments(a, 0, "usage: keelfs reporter");
    machine_open(&w.machine);
    w.began_ms = now_ms();
    if (!file_exists(SERVICE_REPORT_DIR, ".")) {
        ctl_fail(CTL_ERROR, "systemd runs this command: use 'systemctl start "
                            "keelfs-report'");
    }
    ctl_check(file_write(SERVICE_REPORT_DIR, "wake", 0644, BYTES_NONE, &why),
              &why);
    /* Without inotify, as at the user's limit, the reporter polls. */
    w.events = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    w.mount_table = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
    w.systemd_watch = inotify_add_watch(w.events, "/run/systemd", IN_CREATE);
    w.units_watch =
        inotify_add_watch(w.events, REPORTER_WAKE, IN_OPEN) < 0
            ? -1
            : inotify_add_watch(w.events, "/run/systemd/units",
                                IN_CREATE | IN_MOVED_TO | IN_DELETE);
    for (;;) {
        await_change(&w, look(&w));
    }
}
