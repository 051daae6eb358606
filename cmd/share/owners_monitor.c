#include "cmd/share/owners_monitor.h"

#include "cmd/common/job.h"
#include "cmd/ctl/message.h"
#include "cmd/share/state.h"
#include "lib/base/text.h"
#include "lib/pki/fields.h"

#define SOON_NS     (3 * SECOND_NS)
#define REPEAT_NS   (10 * SECOND_NS) /* while there are findings */
#define ROUTINE_NS  (600 * SECOND_NS)
#define REST_FACTOR 20 /* a check of a distant mount can take minutes */

static void log_findings(const struct buf *findings)
{
    scoped_arena arena = {0};
    char *rest = arena_text(&arena, buf_bytes(findings));
    for (struct owners_finding f; owners_next_finding(&rest, &f);) {
        ctl_warn("%s: %s", f.problem, f.remedy);
    }
}

void owners_monitor_step(struct owners_monitor *m, struct runner *s)
{
    const struct share_settings *set = &s->settings;
    scoped_buf findings = {0};
    if (m->top_events != s->watcher.top_events) { /* usually a verdict */
        m->top_events = s->watcher.top_events;
        m->marking = owners_of(set->source);
    }
    const bool has_changed = s->files.owner_changes != m->checked_changes ||
                             m->marking != m->checked_marking;
    const int64_t period_ns = has_changed ? SOON_NS
                              : fields_has(&s->details, "findings", "")
                                  ? ROUTINE_NS
                                  : REPEAT_NS + REST_FACTOR * m->duration_ns;
    const int64_t began_ns = job_now_ns();
    /* A change does not wait for the check, and interrupts it. */
    if ((m->checked_ns != 0 && began_ns - m->checked_ns < period_ns) ||
        s->watcher.due_ns != 0 ||
        fields_has(&s->state, "change", CHANGE_WAITING)) {
        return;
    }
    m->marking = owners_of(set->source);
    m->was_marked |= m->marking == OWNERS_NAMES;
    const bool expects_names = set->owners[0] == '\0'
                                   ? m->was_marked
                                   : strcmp(set->owners, "names") == 0;
    const bool is_whole =
        owners_check(set->name, set->source, &m->local,
                     expects_names ? OWNERS_NAMES : OWNERS_NUMBERS,
                     s->watcher.fd, &findings);
    m->checked_ns = job_now_ns();
    m->duration_ns = m->checked_ns - began_ns;
    if (!is_whole) {
        return;
    }
    m->checked_changes = s->files.owner_changes;
    m->checked_marking = m->marking;
    if (!fields_has(&s->details, "findings", buf_text(&findings))) {
        log_findings(&findings);
        fields_set(&s->details, "findings", buf_text(&findings));
    }
}
