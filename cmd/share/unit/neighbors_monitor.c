#include "cmd/share/unit/neighbors_monitor.h"

#include <inttypes.h>

#include "cmd/ctl/message.h"
#include "cmd/share/state.h"
#include "lib/base/file.h"
#include "lib/base/text.h"

#define RECORDS_READS "reads"

/* The ledger has the reload before the record changes, so that a crash cannot
 * lose it. Without a record, nobody knows which files the daemon has read. */
static enum status note_read_files(struct runner *r, uint64_t hash,
                                   struct fault *reterr)
{
    scoped_buf old = {0}, now = {0};
    buf_printf(&now, "%" PRIx64 "\n", hash);
    if (records_read(&r->records, RECORDS_READS, &old, NULL) == ST_OK &&
        bytes_equal(buf_bytes(&old), buf_bytes(&now))) {
        return ST_OK;
    }
    ctl_note("reloading the service for %s", r->settings.reads);
    r->world.ledger.needs_reload = true;
    rules_forget_failures(&r->world.ledger);
    const enum status st = records_save(&r->records, &r->world.ledger, reterr);
    return st == ST_OK ? file_write(r->records.directory, RECORDS_READS, 0600,
                                    buf_bytes(&now), reterr)
                       : st;
}

/* nginx, for example, names the certificate that it misses. Each version of the
 * named files is worth one more attempt, and other files are worth none. */
enum status neighbors_monitor_look(struct neighbors_monitor *m,
                                   struct runner *r, struct fault *reterr)
{
    struct ledger *l = &r->world.ledger;
    scoped_buf output = {0};
    struct neighbors now;
    if (l->own_failure.outcome == OUTCOME_CHECK_FAILED ||
        l->shared_failure.outcome == OUTCOME_CHECK_FAILED) {
        share_state_read(share_machine_root(), r->settings.name,
                         SHARE_CHECK_OUTPUT, &output);
    }
    const uint64_t complaint = hash_of(buf_bytes(&output));
    if (m->is_current && complaint == m->complaint) {
        return ST_OK;
    }
    enum status st =
        neighbors_read(&r->settings, buf_text(&output), &now, reterr);
    if (st == ST_OK && r->settings.reads[0] != '\0') {
        st = note_read_files(r, now.read, reterr);
    }
    if (st != ST_OK) {
        neighbors_fini(&now);
        return st;
    }
    if (now.named != 0 && now.named != m->last.named) {
        ctl_note("the failed check names a file of another share, so it is "
                 "repeated");
        rules_forget_failures(l);
    }
    now.named = now.named != 0 ? now.named : m->last.named;
    neighbors_fini(&m->last);
    m->last = now;
    m->complaint = complaint;
    m->is_current = true;
    return ST_OK;
}

void neighbors_monitor_announce(struct neighbors_monitor *m,
                                const struct runner *r)
{
    const uint64_t stamp = neighbors_stamp(&r->world.ledger);
    if (stamp != m->announced) {
        m->announced = stamp;
        neighbors_wake(r->settings.name);
    }
}
