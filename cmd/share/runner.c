#include "cmd/share/runner.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#include "cmd/common/job.h"
#include "cmd/common/systemd.h"
#include "cmd/ctl/message.h"
#include "cmd/share/binding.h"
#include "cmd/share/state.h"
#include "lib/base/file.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"
#include "lib/pki/fields.h"

#define RETRY_NS   SECOND_NS
#define FAILING_NS (10 * SECOND_NS) /* until failed scans are reported */

void runner_notify(bool is_ready, const char *format, ...)
{
    char text[1024];
    scoped_buf message = {0};
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    buf_puts(&message, is_ready ? "READY=1\nSTATUS=" : "STATUS=");
    quote_put(&message, bytes_of(text), QUOTE_LINE);
    (void)notify_with_fd(buf_text(&message), -1);
}

void runner_announce(const struct runner *s)
{
    runner_notify(true, SHARE_SHARING "%s as %s", s->settings.source,
                  s->settings.directory);
}

void runner_publish(struct runner *s)
{
    scoped_buf name = {0};
    const bool is_busy = s->summary.hold >= HOLD_LONG;
    if (is_busy) {
        quote_put(&name, bytes_of(s->summary.held_file->path), QUOTE_LINE);
        fields_set(&s->details, "is_new",
                   s->summary.held_file->suspect == SUSPECT_NAME ? "yes" : "");
    }
    if (is_busy && fields_has(&s->state, "busy", "")) {
        ctl_warn("%s/%s keeps changing, so it does not reload the service: see "
                 "'keelfs status'",
                 s->settings.directory, buf_text(&name));
    }
    fields_set(&s->state, "busy", is_busy ? "yes" : "");
    fields_set(&s->details, "busy", buf_text(&name));
    /* If /run is full, the reload fails too, and reports that. */
    (void)!file_write(s->run_dir, SHARE_DETAILS, 0600, buf_bytes(&s->details),
                      NULL);
    (void)!file_write(s->run_dir, SHARE_STATE, 0644, buf_bytes(&s->state),
                      NULL);
}

/* --- the claim --- */

static void write_claim(struct runner *s)
{
    s->claim.beats++;
    const int error = verdict_replace(s->settings.directory, &s->claim);
    if (error == ENODATA) {
        s->claim.serial = 0;
        s->write_ns = 0;
    } else if (error != 0) {
        s->troubles++;
        s->write_ns = job_now_ns() + RETRY_NS;
    } else {
        s->write_ns =
            s->claim.outcome == OUTCOME_TRYING ? job_now_ns() + BEAT_NS : 0;
    }
}

void runner_record(struct runner *s, enum outcome outcome)
{
    s->claim.outcome = outcome;
    if (s->claim.serial != 0) {
        write_claim(s);
    }
}

static void beat(struct runner *s)
{
    if (s->write_ns != 0 && job_now_ns() >= s->write_ns) {
        write_claim(s);
    }
}

/* --- the files --- */

static void note_failed_scan(struct runner *s, const struct fault *why)
{
    const int error = s->watcher.watch_error;
    s->troubles++;
    s->failing_ns = s->failing_ns != 0 ? s->failing_ns : job_now_ns();
    watcher_schedule(&s->watcher, RETRY_NS);
    if (error == ENOSPC) {
        runner_notify(false,
                      "Cannot watch %s: raise fs.inotify.max_user_watches",
                      s->settings.directory);
    } else if (job_now_ns() - s->failing_ns >= FAILING_NS) {
        runner_notify(false, "Cannot watch its files: %s", why->text);
    }
}

/* Reading every file of a distant mount takes a while. A verdict needs all
 * their revisions, but without trials a change need not wait for that. */
static bool hurry(struct inventory *files)
{
    struct runner *s = container_of(files, struct runner, files);
    beat(s);
    return !s->settings.has_trial;
}

static bool hurry_after_event(struct inventory *files)
{
    return hurry(files) &&
           watcher_has_events(
               &container_of(files, struct runner, files)->watcher);
}

/* A directory whose source was removed looks empty, which is no change. */
static bool scan(struct runner *s, enum scan_depth depth,
                 bool (*on_file)(struct inventory *files))
{
    struct fault why = {"the directory is not bound"};
    watcher_begin_scan(&s->watcher);
    s->files.on_file = on_file;
    const bool is_scanned =
        binding_is_bound(&s->settings) &&
        inventory_scan(&s->files, s->settings.directory, depth, &why) == ST_OK;
    s->summary = inventory_summarize(&s->files);
    if (!is_scanned) {
        note_failed_scan(s, &why);
    } else if (s->failing_ns != 0) {
        s->failing_ns = 0;
        runner_announce(s);
    }
    return is_scanned;
}

bool runner_scan(struct runner *s, enum scan_depth depth)
{
    return scan(s, depth, hurry);
}

void runner_read_rest(struct runner *s)
{
    if (s->summary.has_unread && s->watcher.due_ns == 0 &&
        runner_change(s) == FILE_UNCHANGED) {
        (void)scan(s, SCAN_CONTENTS, hurry_after_event);
    }
}

void runner_catch_up(struct runner *s)
{
    watcher_wait(&s->watcher, 0);
    if (s->watcher.due_ns != 0) {
        (void)runner_scan(s, SCAN_CONTENTS);
    }
}

enum file_change runner_change(const struct runner *s)
{
    return s->forced > s->summary.change ? s->forced : s->summary.change;
}

void runner_wait(struct runner *s, int64_t until_ns)
{
    const uint64_t top_events = s->watcher.top_events;
    do {
        const bool writes_first = s->write_ns != 0 && s->write_ns < until_ns;
        watcher_wait(&s->watcher, writes_first ? s->write_ns : until_ns);
        beat(s);
        if (watcher_is_due(&s->watcher)) {
            (void)runner_scan(s, SCAN_CONTENTS);
            return;
        }
    } while (job_now_ns() < until_ns && s->watcher.top_events == top_events);
    if (s->summary.hold != HOLD_NONE) { /* it may have ended */
        s->summary = inventory_summarize(&s->files);
    }
}
